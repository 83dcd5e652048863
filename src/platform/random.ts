/** Source of randomness: the operating system in production, a seeded generator in the simulator. */
export interface Random {
  /** Fills `into` with random bytes suitable for ids and tokens. */
  fill(into: Uint8Array): void;
  /** An integer in [0, 2^32). */
  uint32(): number;
}
