/** Mutants of push delivery, each with the tests that must detect it. */
import { type Mutant, mutant } from "./mutant.ts";

const SOURCE = "src/coordinator/subscription";
const TESTS = "test/coordinator/subscription";

export const PUSH_MUTANTS: readonly Mutant[] = [
  mutant("push: malformed 207 acks", `${TESTS}/push_faults.test.ts`, [
    `${SOURCE}/push_outcome.ts`,
    "parseMultiStatus(result.body, ids);",
    "parseMultiStatus(result.body, ids) ?? ids.map(() => ACK);",
  ]),
  mutant("push: second DNS lookup", `${TESTS}/push_faults.test.ts`, [
    `${SOURCE}/endpoint_connector.ts`,
    "{ host: address, port: endpoint.port }",
    "{ host: endpoint.host, port: endpoint.port }",
  ]),
  mutant("push: only the first address is checked", `${TESTS}/endpoint_client.test.ts`, [
    `${SOURCE}/endpoint_connector.ts`,
    "of addresses) deny(",
    "of addresses.slice(0, 1)) deny(",
  ]),
  mutant("push: a waiting poll outlives its owner's permissions", `${TESTS}/push_delivery.test.ts`, [
    `${SOURCE}/subscription.ts`,
    " && queue.mayDeliver(lease)",
    "",
  ]),
  mutant("push: concurrency ignores the leases of an earlier coordinator", `${TESTS}/push_delivery.test.ts`, [
    `${SOURCE}/subscription.ts`,
    "queue.heldLeases() - this.#inFlight",
    "0",
  ]),
];
