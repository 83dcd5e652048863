import type { Script } from "./script.ts";
import type { SutFactory } from "./system_under_test.ts";

import type { StorageEngine } from "../../src/cluster/partition_store.ts";

/** A sequence of operations that is run once and then crashed after each of its disk effects. */
export interface Scenario {
  readonly name: string;
  /**
   * Creates the script without running it. The seed determines the order in which disk operations complete. `engine` is
   * the default storage engine of a broker scenario.
   */
  readonly prepare: (seed: number, engine?: StorageEngine) => PreparedScenario;
}

export interface PreparedScenario {
  readonly script: Script & { readonly opens: SutFactory };
  readonly run: () => Promise<void>;
}
