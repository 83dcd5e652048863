/**
 * Runs build and test steps in parallel, up to a concurrency limit, and reports their results.
 *
 * A step has these properties:
 *
 * - `name`, `command` and `args`.
 * - `env`: additional environment variables.
 * - `after`: the names of steps that must finish first.
 * - `count`: parses `{passed, failed}` from the output. Without it, the step counts as one test.
 * - `silentMsMax`: overrides `SILENT_MS_MAX`.
 * - `mostlyWaits`: the step uses little CPU and does not count toward the concurrency limit.
 * - `slots`: how much of the concurrency limit the step takes. The default is 1.
 * - `cannotRun`: parses from the output why this host cannot run the step, or null. Such a step counts as no test.
 */
import { spawn } from "node:child_process";
import { ROOT } from "./paths.mjs";

/** The maximum number of CPU-bound steps that run concurrently. */
const CONCURRENCY = 2;
/**
 * A step is considered hung after this long without output. Total run time is not limited, as it depends on machine
 * load.
 */
const SILENT_MS_MAX = 10 * 60_000;
/** The interval between progress lines, which are printed even without a terminal. */
const PROGRESS_EVERY_MS = 8_000;
/** Progress lines name a test that has run for this long. */
const SLOW_TEST_MS = 30_000;
/** Matches a passed test: `(pass) title [1.20ms]` (Bun), `title ... ok (1ms)` (Deno) or `✔ title (1.2ms)` (Node.js). */
const PASSED_TEST = /^(?:\(pass\) .*|.* \.\.\. ok \(\S+\)|\s*✔ .* \(\S+ms\))\n/gm;
/** Matches the line that Deno starts before a test, and completes after it. */
const STARTED_TEST = /^(.+) \.\.\.\s*$/;
/** Matches the line that Bun prints before the tests of a file. */
const STARTED_FILE = /^(\S+\.test\.ts):$/gm;
const PROGRESS_COLUMNS_MAX = 70;

/** Maps each running child process to its step name, start time, time of its last output, and output so far. */
const running = new Map();
let progressTimer = null;

function killGroup(child, signal) {
  try {
    process.kill(-child.pid, signal);
  } catch {
    // The process group has already exited.
  }
}

let interruptible = false;

/**
 * Installs signal handlers that kill the running steps. They are installed only when the first step starts, because a
 * broker in the foreground handles signals itself.
 */
function killStepsOnSignal() {
  if (interruptible) return;
  interruptible = true;
  for (const [signal, code] of [["SIGINT", 130], ["SIGTERM", 143], ["SIGHUP", 129]]) {
    process.on(signal, () => {
      for (const child of running.keys()) killGroup(child, "SIGKILL");
      process.exit(code);
    });
  }
}

/** Runs a step to completion. The result contains stdout and stderr, interleaved in order of arrival. */
export function runStep(step) {
  killStepsOnSignal();
  return new Promise((resolve) => {
    const startMs = performance.now();
    const env = { ...process.env, NO_COLOR: "1", ...step.env };
    delete env.FORCE_COLOR;
    // Use a separate process group, so that processes leaked by a test are killed with the step.
    const child = spawn(step.command, step.args, { cwd: ROOT, env, detached: true, stdio: ["ignore", "pipe", "pipe"] });
    const chunks = [];
    let timedOut = false;
    const state = { name: step.name, startMs, outputMs: startMs, chunks };
    running.set(child, state);
    progressTimer ??= setInterval(() => console.log(progressLine()), PROGRESS_EVERY_MS);
    const silentMsMax = step.silentMsMax ?? SILENT_MS_MAX;
    const timer = setTimeout(() => {
      timedOut = true;
      killGroup(child, "SIGKILL");
    }, silentMsMax);
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk) => {
        chunks.push(chunk);
        state.outputMs = performance.now();
        timer.refresh();
      });
    }
    const end = (code, note) => {
      clearTimeout(timer);
      running.delete(child);
      if (running.size === 0) {
        clearInterval(progressTimer);
        progressTimer = null;
      }
      killGroup(child, "SIGKILL");
      const output = Buffer.concat(chunks).toString("utf8") + note;
      resolve({ step, output, ms: performance.now() - startMs, ...outcome(step, code, output) });
    };
    child.on("error", (error) => end(1, `Cannot start ${step.command}: ${error.message}\n`));
    child.on("close", (code, signal) => {
      if (timedOut) end(1, hangNote(Buffer.concat(chunks).toString("utf8"), silentMsMax));
      else end(code ?? 1, signal === null ? "" : `Terminated by ${signal}\n`);
    });
  });
}

/** Returns the test (Deno) or the file (Bun) that was running when this output ended, or null. */
export function runningTest(output) {
  const title = STARTED_TEST.exec(output.slice(output.lastIndexOf("\n") + 1))?.[1];
  return title === undefined ? [...output.matchAll(STARTED_FILE)].at(-1)?.[1] ?? null : `"${title}"`;
}

function hangNote(output, silentMs) {
  const test = runningTest(output);
  return test === null
    ? `Killed: no output for ${silentMs / 1000} s\n`
    : `\nKilled: no output for ${silentMs / 1000} s in ${test}\n`;
}

function progressLine() {
  const parts = [...running.values()].map(({ name, startMs, outputMs, chunks }) => {
    const seconds = Math.round((performance.now() - startMs) / 1_000);
    const output = Buffer.concat(chunks).toString("utf8");
    const slowTest = performance.now() - outputMs > SLOW_TEST_MS ? runningTest(output) : null;
    return `${name} ${seconds} s${progressOf(output)}${slowTest === null ? "" : `, waiting for ${slowTest}`}`;
  });
  return `...    ${parts.join("; ")}`;
}

/** Describes a step's progress: the number of passed tests, or otherwise its last line of output. */
export function progressOf(output) {
  const passed = output.match(PASSED_TEST)?.length ?? 0;
  if (passed > 0) return `, ${passed} tests passed`;
  const last = output.trimEnd().split("\n").at(-1);
  return last === "" ? "" : `, ${last.slice(0, PROGRESS_COLUMNS_MAX)}`;
}

/** A step fails if its exit code is not 0, regardless of its summary. A test step that ran no tests also fails. */
export function outcome(step, code, output) {
  if (step.cannotRun?.(output)) return { passed: 0, failed: 0 };
  const counted = step.count === undefined ? { passed: code === 0 ? 1 : 0, failed: 0 } : step.count(output);
  const isOk = code === 0 && counted.failed === 0 && counted.passed > 0;
  return { passed: counted.passed, failed: isOk ? 0 : Math.max(1, counted.failed) };
}

/**
 * Runs all steps. Prints a line as each one finishes, plus the output if it failed. Returns the totals and the results.
 */
export async function runSteps(steps, concurrency = CONCURRENCY) {
  const waiting = [...steps];
  const started = new Map();
  const slotsOf = ({ mostlyWaits = false, slots = 1 }) => mostlyWaits ? 0 : slots;
  let slotsUsed = 0;
  const ended = new Set();
  const results = [];
  while (waiting.length > 0 || started.size > 0) {
    while (true) {
      const at = waiting.findIndex((step) =>
        slotsUsed + slotsOf(step) <= concurrency && (step.after ?? []).every((name) => ended.has(name))
      );
      if (at < 0) break;
      const [step] = waiting.splice(at, 1);
      slotsUsed += slotsOf(step);
      started.set(step.name, runStep(step));
    }
    const result = await Promise.race(started.values());
    started.delete(result.step.name);
    slotsUsed -= slotsOf(result.step);
    ended.add(result.step.name);
    results.push(result);
    printResult(result);
  }
  const failures = results.filter(({ failed }) => failed > 0).map(({ step }) => step.name);
  if (failures.length > 0) console.log(`Failed: ${failures.join(", ")}`);
  const sum = (name) => results.reduce((total, result) => total + result[name], 0);
  return { passed: sum("passed"), failed: sum("failed"), results };
}

function printResult({ step, passed, failed, ms, output }) {
  const reason = step.cannotRun?.(output);
  if (reason) return console.log(`not run ${step.name}: ${reason}`);
  if (failed > 0) console.log(`---- ${step.name}\n${output.replace(PASSED_TEST, "").trimEnd()}\n----`);
  const counts = step.count === undefined ? "" : `${passed} passed, ${failed} failed`;
  const mark = failed > 0 ? "FAILED" : "ok    ";
  console.log(`${mark} ${step.name.padEnd(30)} ${counts.padEnd(28)} ${(ms / 1000).toFixed(1)} s`);
}
