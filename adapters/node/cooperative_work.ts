import { setImmediate } from "node:timers";

/** CPU-bound work on the event loop, divided into slices. Other tasks may run at each `yield`. */
export type SlicedWork<Result> = Generator<void, Result, void>;

/** Bytes to decompress per slice: less than a millisecond of work. */
export const SLICE_BYTES = 256 * 1024;

/** Runs the work to completion without yielding. */
export function runSync<Result>(work: SlicedWork<Result>): Result {
  while (true) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/** Runs the work, yielding to the event loop between slices. */
export async function runYielding<Result>(work: SlicedWork<Result>): Promise<Result> {
  while (true) {
    const step = work.next();
    if (step.done === true) return step.value;
    await new Promise<void>((resolve) => void setImmediate(resolve));
  }
}
