import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";

/**
 * Resolves to undefined if `work` takes too long. It is for optional parts of a response, so that `/metrics` works while
 * the disk or another node hangs.
 */
export function unlessLate<Value>(work: Promise<Value>, clock: Clock): Promise<Value | undefined> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(LIMITS.httpOptionalWorkMsMax, () => resolve(undefined));
    void work.then(resolve, reject).then(cancel);
  });
}
