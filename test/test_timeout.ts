/**
 * A wait in a test that is not over after this time hangs. It measures no speed: a machine that is busy with other work
 * stays far below it. The runtimes end a test only after it, so that the test can say what did not come.
 */
export const HANG_MS_MAX = 4 * 60_000;
