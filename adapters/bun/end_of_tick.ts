import { bunClock } from "./clock.ts";

/** Larger requests do not wait: all of them would be decoded, and in memory, at the same time. */
export const TOGETHER_BYTES_MAX = 4 * 1024;

let ending: Promise<void> | null = null;

/**
 * Resolves when the event loop has read all sockets that are ready in this turn.
 *
 * Bun runs all that follows from one socket's bytes before it reads the next socket. Small requests that wait here are
 * worked on together: their code stays in the processor's cache, and their records share a write and a sync.
 */
export function endOfTick(): Promise<void> {
  return ending ??= new Promise((resolve) => {
    bunClock.after(0, () => {
      ending = null;
      resolve();
    });
  });
}
