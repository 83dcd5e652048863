/** Mutants of edge cases in parsers, connections, coordinators and Raft, each with the tests that must detect it. */
import { type Mutant, mutant } from "./mutant.ts";

const FRAMES = "src/protocols/native/wire/frame_decoder.ts";
const READER = "src/bytes/byte_reader.ts";
const CBOR = "src/cbor/decode_cbor.ts";
const BATCH = "src/records/record_batch.ts";
const VALIDATOR = "src/records/validate_batch.ts";

/** Declares a mutant that replaces `condition` with `false`. */
function never(name: string, tests: string, path: string, condition: string): Mutant {
  return mutant(name, tests, [path, condition, "false"]);
}

export const EDGE_MUTANTS: readonly Mutant[] = [
  never("maximum frame length not enforced", "test/protocols/native/wire", FRAMES, "length > this.#bodyBytesMax"),
  never(
    "frame shorter than its header is accepted",
    "test/protocols/native/wire",
    FRAMES,
    "length < BODY_HEADER_BYTES",
  ),
  mutant("length beyond the end of the message is accepted", "test/bytes", [READER, " && length <= this.end - at", ""]),
  mutant("negative length is accepted", "test/bytes", [READER, "length >= 0 && ", ""]),
  mutant("array count check ignores the minimum item size", "test/bytes", [
    READER,
    "count * itemBytesMin <=",
    "count <=",
  ]),
  never("varint over 32 bits is accepted", "test/bytes", READER, "shift === 28 && byte > 15"),
  never("varlong over 64 bits is accepted", "test/bytes", READER, "shift === 63 && byte > 1"),
  never("CBOR nesting depth not limited", "test/cbor", CBOR, "depthLeft <= 0"),
  never(
    "batch magic byte not validated",
    "test/records/record_batch.test.ts",
    BATCH,
    "left > 16 && bytes[at + 16] !== MAGIC",
  ),
  never(
    "record count not validated against the last offset delta",
    "test/records/validate_batch.test.ts",
    VALIDATOR,
    "recordCount !== batch.lastOffsetDelta + 1",
  ),
  never(
    "checksum of a produced batch not verified",
    "test/partitions/produce",
    "src/partitions/produce/produce_service.ts",
    "!batch.hasValidCrc()",
  ),
  mutant("decompressed batch size not limited", "test/records/compressed_batch.test.ts", [
    "src/records/compressed_batch.ts",
    "decompress(codec, batch.payload, outputBytesMax)",
    "decompress(codec, batch.payload, 2 ** 30)",
  ]),
  never(
    "offset commit from a stale generation is accepted",
    "test/coordinator/group",
    "src/coordinator/group/classic_group.ts",
    "generation !== this.generation",
  ),
  never(
    "stale producer epoch not fenced",
    "test/storage/producer_states.test.ts",
    "src/storage/producer_states.ts",
    "epoch < known.epoch",
  ),
  never(
    "stale coordinator not fenced",
    "test/cluster/raft_driver.test.ts",
    "src/cluster/local_replica.ts",
    "expected !== undefined && expected !== epoch",
  ),
  mutant("metadata snapshot applied on top of the records it covers", "test/metadata/metadata_log.test.ts", [
    "src/metadata/metadata_log.ts",
    "if (this.#needsSnapshot) this.#apply(this.#snapshot);",
    "this.#apply(this.#snapshot);",
  ]),
  mutant("buffer reused while still referenced", "test/server/memory_reuse.test.ts", [
    "src/bytes/ref_count.ts",
    "if (this.#count === 0) this.#reuse();",
    "if (this.#count === 1) this.#reuse();",
  ]),
  mutant("fetch does not wait for the memory budget", "test/partitions/fetch", [
    "src/server/response_budget.ts",
    "return this.#waiting.join(wantedBytes);",
    "return null;",
  ]),
  mutant("listener stops when file descriptors run out", "test/faults/descriptors.test.ts", [
    "adapters/deno/network.ts",
    "await new Promise<void>((resolve) => setTimeout(resolve, 10));",
    "return;",
  ]),
  never(
    "new log start offset acknowledged before it is durable",
    "test/raft/raft_group.test.ts",
    "src/raft/raft_group.ts",
    "durableOffset < startOffset",
  ),
  mutant("new leader exposes an unreplicated log start offset", "test/raft/raft_group.test.ts", [
    "src/raft/raft_group.ts",
    "this.#awaitStart(log.trimsTo);",
    "",
  ]),
  never(
    "producer's second batch overtakes its first",
    "test/cluster/races.test.ts",
    "src/partitions/produce/first_sequence_guard.ts",
    "this.#unacknowledged.has(key)",
  ),
  mutant("replica deleted without confirmation from the leader", "test/cluster/races.test.ts", [
    "src/partitions/replica_reconciler.ts",
    "if (this.#files.rowOf(entry, partition)?.isRemoved) return true;",
    "return true;",
  ]),
  never(
    "leader changes voters based on stale metadata",
    "test/cluster/raft_driver.test.ts",
    "src/cluster/raft_driver.ts",
    "this.#options.isAssignmentCurrent?.() === false",
  ),
  mutant("Raft timers use the wall clock", "test/cluster/races.test.ts", [
    "src/cluster/cluster_member.ts",
    "clock: this.clusterClock,\n      node: this.node,",
    `clock: { nowMs: () => clock.nowMs(), monotonicMs: () => clock.nowMs(), after: clock.after.bind(clock) },
      node: this.node,`,
  ]),
  mutant("suspect replica counts as repaired before it has caught up", "test/raft/raft_group.test.ts", [
    "src/raft/raft_group.ts",
    "this.#log.durableOffset) >= target)",
    "this.#log.durableOffset) >= 0)",
  ]),
  mutant("suspect replica keeps values whose tombstones it lost", "test/cluster/raft_driver.test.ts", [
    "src/cluster/raft_driver.ts",
    "return this.#emptyInEpoch !== epoch &&",
    "return false &&",
  ]),
  mutant("sole voter does not persist an expanded voter set", "test/cluster/raft_driver.test.ts", [
    "src/raft/raft_group.ts",
    "if (log.isStoringVoters === true) return true;",
    "",
  ], ["src/cluster/raft_driver.ts", `if (this.#group.role === "leader") this.#storePendingVoters();`, ""]),
].map((each) => ({ ...each, name: `edges: ${each.name}` }));
