/** Extracts the duration of each test file from the output of Bun and Deno. */

/**
 * Matches the line before a file's tests: `test/a.test.ts:` (Bun) or `running 3 tests from ./test/a.test.ts` (Deno).
 */
const FILE = /^(?:running \d+ tests? from \.\/)?(\S+\.test\.ts):?$/;
/**
 * Matches the duration at the end of a test's line, `[1.20ms]` or `(1m2s)`. Skips summary lines, which show the total.
 */
const TIME = /^(?!\w+ \| |Ran ).* (?:\[([\d.]+m?s)\]|\((\d\w*s)\))$/;
const UNIT_MS = { m: 60_000, s: 1_000, ms: 1, "µs": 0.001 };

/** Converts a duration such as `1m2s` or `12.50ms` to milliseconds. */
function msOf(text) {
  return [...text.matchAll(/([\d.]+)(ms|µs|s|m)/g)].reduce((sum, [, number, unit]) => sum + number * UNIT_MS[unit], 0);
}

/** Returns the total test time of each file, keyed by path. */
export function fileTimes(output) {
  const times = new Map();
  let file = "";
  for (const line of output.split("\n")) {
    file = FILE.exec(line)?.[1] ?? file;
    const time = TIME.exec(line);
    if (file !== "" && time !== null) times.set(file, (times.get(file) ?? 0) + msOf(time[1] ?? time[2]));
  }
  return times;
}

/** Returns one line for each of the `count` slowest files across all steps. */
export function slowestFiles(results, count) {
  return results
    .flatMap(({ step, output }) => [...fileTimes(output)].map(([file, ms]) => ({ name: step.name, file, ms })))
    .sort((one, other) => other.ms - one.ms)
    .slice(0, count)
    .map(({ name, file, ms }) => `${(ms / 1_000).toFixed(1).padStart(7)} s  ${name.padEnd(10)} ${file}`);
}
