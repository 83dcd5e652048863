import { pbkdf2Sync } from "node:crypto";
import type { Pbkdf2 } from "../../src/platform/pbkdf2.ts";

/** Synchronous, because the completion time of a thread would be nondeterministic. */
export const simulatedPbkdf2: Pbkdf2 = (hash, password, salt, iterations) =>
  Promise.resolve(new Uint8Array(pbkdf2Sync(password, salt, iterations, hash === "sha256" ? 32 : 64, hash)));
