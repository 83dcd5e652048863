/** The limits of the test broker. They are not in `LIMITS`, which production brokers load and document. */
export const TEST_LIMITS = {
  nodesMax: 9,
  logEntriesMax: 10_000,
  /** The shutdown timeout. It is short, so that tests do not wait for lingering clients. */
  stopMsMax: 2_000,
  /** How long a call waits for a leader or for readiness. Several elections fit into it. */
  waitMsMax: 15_000,
  /** How long `clock.advance` waits for a broker that clients keep busy, in each of its three steps. */
  settleMsMax: 500,
} as const;
