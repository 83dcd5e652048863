/**
 * A wait that lasts longer than this is a hang. It is not a performance limit: even a heavily loaded machine stays far
 * below it. The runtimes' own test timeouts are longer, so that the test can report what it was waiting for.
 */
export const HANG_MS_MAX = 4 * 60_000;
