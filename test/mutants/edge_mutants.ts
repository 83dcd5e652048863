/** Bugs of parsers, connections and coordinators, each with the tests that must find it. */
import { type Mutant, mutant } from "./mutant.ts";

const FRAMES = "src/protocols/native/wire/frame_decoder.ts";
const READER = "src/bytes/byte_reader.ts";
const CBOR = "src/cbor/decode_cbor.ts";
const BATCH = "src/records/record_batch.ts";
const PRODUCED = "src/records/validate_batch.ts";

/** A mutant in which a condition is never true. */
function never(name: string, tests: string, path: string, condition: string): Mutant {
  return mutant(name, tests, [path, condition, "false"]);
}

export const EDGE_MUTANTS: readonly Mutant[] = [
  never("a frame may have any length", "test/protocols/native/wire", FRAMES, "length > this.#bodyBytesMax"),
  never("a frame may be shorter than its header", "test/protocols/native/wire", FRAMES, "length < BODY_HEADER_BYTES"),
  mutant("a length may pass the end of its message", "test/bytes", [READER, " && length <= this.end - at", ""]),
  mutant("a length may be negative", "test/bytes", [READER, "length >= 0 && ", ""]),
  mutant("a count may be as large as the bytes that are left", "test/bytes", [
    READER,
    "count * itemBytesMin <=",
    "count <=",
  ]),
  never("a varint may pass 32 bits", "test/bytes", READER, "shift === 28 && byte > 15"),
  never("a varlong may pass 64 bits", "test/bytes", READER, "shift === 63 && byte > 1"),
  never("CBOR may be nested without end", "test/cbor", CBOR, "depthLeft <= 0"),
  never(
    "a batch may have any magic",
    "test/records/record_batch.test.ts",
    BATCH,
    "left > 16 && bytes[at + 16] !== MAGIC",
  ),
  never(
    "a batch's count need not fit its offsets",
    "test/records/validate_batch.test.ts",
    PRODUCED,
    "recordCount !== batch.lastOffsetDelta + 1",
  ),
  never(
    "a producer's checksum is not checked",
    "test/partitions/produce",
    "src/partitions/produce/produce_service.ts",
    "!batch.hasValidCrc()",
  ),
  mutant("a compressed batch may expand without end", "test/records/compressed_batch.test.ts", [
    "src/records/compressed_batch.ts",
    "decompress(codec, batch.payload, outputBytesMax)",
    "decompress(codec, batch.payload, 2 ** 30)",
  ]),
  never(
    "a commit of an old generation counts",
    "test/coordinator/group",
    "src/coordinator/group/classic_group.ts",
    "generation !== this.generation",
  ),
  never(
    "an old producer epoch is not fenced",
    "test/storage/producer_states.test.ts",
    "src/storage/producer_states.ts",
    "epoch < known.epoch",
  ),
  never(
    "an old coordinator is not fenced",
    "test/cluster/raft_driver.test.ts",
    "src/cluster/local_replica.ts",
    "expected !== undefined && expected !== epoch",
  ),
  mutant("a snapshot is applied on top of what it holds", "test/metadata/metadata_log.test.ts", [
    "src/metadata/metadata_log.ts",
    "if (this.#needsSnapshot) this.#apply(this.#snapshot);",
    "this.#apply(this.#snapshot);",
  ]),
  mutant("a buffer is used again while it is held", "test/server/memory_reuse.test.ts", [
    "src/bytes/ref_count.ts",
    "if (this.#holds === 0) this.#reuse();",
    "if (this.#holds === 1) this.#reuse();",
  ]),
  mutant("a fetch does not wait for memory", "test/partitions/fetch", [
    "src/server/response_budget.ts",
    "return this.#waiting.join(wantedBytes);",
    "return null;",
  ]),
  mutant("a listener ends when there is no descriptor", "test/faults/descriptors.test.ts", [
    "adapters/deno/network.ts",
    "// A peer that left again, or no descriptor for it:",
    "return; //",
  ]),
  never(
    "a new log start is answered before it is durable",
    "test/raft/raft_group.test.ts",
    "src/raft/raft_group.ts",
    "durableOffset < startOffset",
  ),
  mutant("a new leader shows a log start that only it has", "test/raft/raft_group.test.ts", [
    "src/raft/raft_group.ts",
    "this.#awaitStart(log.trimsTo);",
    "",
  ]),
  never(
    "a second batch overtakes the first",
    "test/cluster/races.test.ts",
    "src/partitions/produce/first_sequence_guard.ts",
    "this.#open.has(key)",
  ),
  mutant("a replica is removed without its leader's word", "test/cluster/races.test.ts", [
    "src/partitions/replica_reconciler.ts",
    "if (this.#files.rowOf(entry, partition)?.isRemoved) return true;",
    "return true;",
  ]),
  never(
    "a leader changes voters by old metadata",
    "test/cluster/raft_driver.test.ts",
    "src/cluster/raft_driver.ts",
    "this.#options.knowsMembers?.() === false",
  ),
  mutant("Raft's timers follow the wall clock", "test/cluster/races.test.ts", [
    "src/cluster/cluster_member.ts",
    "new RaftDriver({ ...options,",
    `new RaftDriver({
      ...options,
      clock: { nowMs: () => clock.nowMs(), monotonicMs: () => clock.nowMs(), after: clock.after.bind(clock) },`,
  ]),
  mutant("a suspect counts as repaired before it has copied anything", "test/raft/raft_group.test.ts", [
    "src/raft/raft_group.ts",
    "this.#log.durableOffset) >= target)",
    "this.#log.durableOffset) >= 0)",
  ]),
  mutant("a suspect keeps values whose tombstones it has lost", "test/cluster/raft_driver.test.ts", [
    "src/cluster/raft_driver.ts",
    "return this.#emptyInEpoch !== epoch &&",
    "return false &&",
  ]),
  mutant("a sole voter can forget that the voters have grown", "test/cluster/raft_driver.test.ts", [
    "src/raft/raft_group.ts",
    "if (log.isStoringVoters === true) return true;",
    "",
  ], ["src/cluster/raft_driver.ts", `if (this.#group.role === "leader") this.#storePendingVoters();`, ""]),
].map((each) => ({ ...each, name: `edges: ${each.name}` }));
