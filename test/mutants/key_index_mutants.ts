/** Mutants of the key index. */
import { type Mutant, mutant } from "./mutant.ts";

const INDEX = "src/partitions/key_index/partition_index.ts";
const INDEX_STORE = "src/partitions/key_index/key_index_store.ts";
const SCENARIOS = "key_lookup key_lookup_lsm";

export const KEY_INDEX_MUTANTS: readonly Mutant[] = [
  mutant("key index: applied offset written before the entries", SCENARIOS, [
    INDEX_STORE,
    `    batch.put(this.#keys.keyIndexState, encodeKeyIndexState(state));
`,
    `    await this.#store.put(this.#keys.keyIndexState, encodeKeyIndexState(state));
`,
  ]),
  mutant("key index: lookup does not wait for the high watermark", SCENARIOS, [
    "src/partitions/key_index/key_lookup.ts",
    `    this.#target = targetOf(replica);`,
    `    this.#target = 0;`,
  ]),
  mutant("key index: index ahead of the log end offset is trusted", SCENARIOS, [
    INDEX,
    `    if (await this.#matchesLog(stored)) this.#state = stored;`,
    `    if (stored !== null) this.#state = stored;`,
  ], [
    INDEX,
    `    if (this.#state.appliedOffset > replica.highWatermark) {`,
    `    if (this.#state.appliedOffset < 0) {`,
  ]),
  mutant("key index: tombstone does not delete the entry", SCENARIOS, [
    INDEX_STORE,
    `      this.batch.delete(entry);\n`,
    ``,
  ]),
];
