import { bunClock } from "./clock.ts";

/** Larger requests are not deferred, because all of them would be decoded and in memory at the same time. */
export const DEFERRED_BYTES_MAX = 4 * 1024;

let tickEnd: Promise<void> | null = null;

/**
 * Resolves after the event loop has read all sockets that are ready in this tick.
 *
 * Bun runs all the work triggered by one socket before it reads the next. Small requests that wait here are processed
 * as a group, so their code stays in the CPU cache and their records share a write and a sync.
 */
export function endOfTick(): Promise<void> {
  return tickEnd ??= new Promise((resolve) => {
    bunClock.after(0, () => {
      tickEnd = null;
      resolve();
    });
  });
}
