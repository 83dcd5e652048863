import { setImmediate } from "node:timers";

/** Work on the event loop that pauses after each slice: at each `yield` others may have their turn. */
export type SlicedWork<Result> = Generator<void, Result, void>;

/** Opened bytes after which work pauses: less than a millisecond. */
export const SLICE_BYTES = 256 * 1024;

/** All of it at once. */
export function runSync<Result>(work: SlicedWork<Result>): Result {
  while (true) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/** Lets everything else that is due run between two slices. */
export async function runYielding<Result>(work: SlicedWork<Result>): Promise<Result> {
  while (true) {
    const step = work.next();
    if (step.done === true) return step.value;
    await new Promise<void>((resolve) => void setImmediate(resolve));
  }
}
