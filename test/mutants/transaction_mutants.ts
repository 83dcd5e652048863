/** Mutants of transaction coordinators and their participants. See `transaction_log_mutants.ts` for those of the log. */
import { type Mutant, mutant } from "./mutant.ts";

const VERIFIER = "src/partitions/produce/transaction_verifier.ts";
const COORDINATOR = "src/coordinator/transaction/transaction_coordinator.ts";
const GROUP = "src/coordinator/group";
const VERIFIER_TESTS = "test/partitions/produce/transaction_verifier.test.ts";
const GROUP_TESTS = "test/coordinator/group/group_transactions.test.ts";

export const TRANSACTION_MUTANTS: readonly Mutant[] = [
  mutant("markers: a marker closes whichever transaction is verified", VERIFIER_TESTS, [
    VERIFIER,
    ": !isSameTxn(entry.verified, ref);",
    ": false;",
  ]),
  mutant("markers: a batch uses a verification that its marker has overtaken", VERIFIER_TESTS, [
    VERIFIER,
    "if (!markers.some((marker) => isSameTxn(marker, ref))) entry.verified = ref;",
    "entry.verified = ref;",
  ]),
  mutant("markers: a marker uses a response that its duplicate has overtaken", VERIFIER_TESTS, [
    VERIFIER,
    "if (entry.verified === null && !markers.some((marker) => isSameTxn(marker, ref))) {",
    "{",
  ]),
  mutant("markers: a deposed leader reports a marker as stale", VERIFIER_TESTS, [
    VERIFIER,
    "if (isStale) return await confirmLeadership(replica);",
    "if (isStale) return;",
  ]),
  mutant("markers: no marker is appended when nothing is open", VERIFIER_TESTS, [
    VERIFIER,
    "if (entry.verified !== null || open === null) {",
    "if (entry.verified === null && open === null) return;\n        if (entry.verified !== null) {",
  ]),
  mutant("markers: an inherited transaction is closed without the coordinator", VERIFIER_TESTS, [
    VERIFIER,
    "if (!await this.#options.isPrepared(ref)) return;",
    "",
  ]),
  mutant("markers: a verification outlives the leader epoch", VERIFIER_TESTS, [
    VERIFIER,
    "producers: new Map(), share };",
    "producers: known?.producers ?? new Map(), share: known?.share ?? share };",
  ]),
  mutant("markers: a deposed coordinator responds", "test/coordinator/transaction/deposed_coordinator.test.ts", [
    COORDINATOR,
    "(mustAppend ? Promise.resolve() : this.confirmLeadership())",
    "Promise.resolve()",
  ]),
  mutant("pending offsets: an offset is stable while its write is in flight", GROUP_TESTS, [
    `${GROUP}/pending_offsets.ts`,
    "return { records, onDurable: () => this.#countUnstable(replaced, -1) };",
    "this.#countUnstable(replaced, -1);\n    return { records, onDurable: () => {} };",
  ]),
  mutant("pending offsets: the older write wins", GROUP_TESTS, [
    `${GROUP}/pending_offsets.ts`,
    "this.#change([...superseded, { ref, offsets: [] }])",
    "this.#change([{ ref, offsets: [] }])",
  ]),
  mutant(
    "pins: a pinned lease expires",
    GROUP_TESTS,
    [`${GROUP}/lease/lease_table.ts`, "pin === undefined ? untilMs : Infinity", "untilMs"],
    [
      `${GROUP}/lease/lease_table.ts`,
      "entry.pin !== undefined || (entry.isLive && isFuture)",
      "entry.isLive && isFuture",
    ],
  ),
  mutant(
    "pending offsets: the member is validated before the verification",
    "test/coordinator/transaction/late_verification.test.ts",
    [
      `${GROUP}/group_service.ts`,
      "    const commit = (ref: TxnRef) => this.#commit(",
      `    const group = this.#coordinator.get(groupId);
    if (group?.validateOffsetCommit({ ...identity, offsets: [] }, true, (machine as GroupStateMachine).now) === null) {
      identity = { memberId: "", instanceId: null, generation: -1 };
    }
    const commit = (ref: TxnRef) => this.#commit(`,
    ],
  ),
  ...[
    mutant("pins: a finished lease is accepted", "transactions", [
      `${GROUP}/lease/group_leases.ts`,
      "      const offsets = lease === null ? null : offsetsToPin(lease, ack);",
      `      if (lease === null && leased?.isLeaseFinished(ack.claim!) === true) continue;
      const offsets = lease === null ? null : offsetsToPin(lease, ack);`,
    ]),
    mutant("markers: an outcome is sent before it is committed", "transactions", [
      COORDINATOR,
      "    if (mustAppend) await this.#append(id, before, state);",
      `    if (mustAppend && state !== null && isPrepared(state)) void this.#complete(id, state);
    if (mustAppend) await this.#append(id, before, state);`,
    ]),
    mutant("markers: no fsync with durability=os", "transactions", [
      "src/cluster/local_replica.ts",
      "options.sync === true || batches[0]!.isTransactional",
      "options.sync === true",
    ]),
  ].map((each) => ({ ...each, isSimulated: true })),
];
