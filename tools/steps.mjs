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
/** Matches a passed test: `(pass) title [1.20ms]` (Bun), `title ... ok (1ms)` (Deno) or `✔ title (1.2ms)` (Node.js). */
const PASSED_TEST = /^(?:\(pass\) .*|.* \.\.\. ok \(\S+\)|\s*✔ .* \(\S+ms\))\n/gm;
const PROGRESS_COLUMNS_MAX = 70;

/** Maps each running child process to its step name, start time and output so far. */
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
    running.set(child, { name: step.name, startMs, chunks });
    progressTimer ??= setInterval(() => console.log(progressLine()), PROGRESS_EVERY_MS);
    const silentMsMax = step.silentMsMax ?? SILENT_MS_MAX;
    const timer = setTimeout(() => {
      timedOut = true;
      killGroup(child, "SIGKILL");
    }, silentMsMax);
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk) => {
        chunks.push(chunk);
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
      if (timedOut) end(1, `Killed: no output for ${silentMsMax / 1000} s\n`);
      else end(code ?? 1, signal === null ? "" : `Terminated by ${signal}\n`);
    });
  });
}

function progressLine() {
  const parts = [...running.values()].map(({ name, startMs, chunks }) => {
    const seconds = Math.round((performance.now() - startMs) / 1_000);
    return `${name} ${seconds} s${progressOf(Buffer.concat(chunks).toString("utf8"))}`;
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
  const counted = step.count === undefined ? { passed: code === 0 ? 1 : 0, failed: 0 } : step.count(output);
  const isOk = code === 0 && counted.failed === 0 && counted.passed > 0;
  return { passed: counted.passed, failed: isOk ? 0 : Math.max(1, counted.failed) };
}

/**
 * Runs all steps. Prints a line as each one finishes, plus the output if it failed. Returns the totals and the results.
 */
export async function runSteps(steps) {
  const waiting = [...steps];
  const started = new Map();
  let slotsUsed = 0;
  const ended = new Set();
  const results = [];
  while (waiting.length > 0 || started.size > 0) {
    while (true) {
      const at = waiting.findIndex(({ after = [], mostlyWaits = false }) =>
        (mostlyWaits || slotsUsed < CONCURRENCY) && after.every((name) => ended.has(name))
      );
      if (at < 0) break;
      const [step] = waiting.splice(at, 1);
      if (!step.mostlyWaits) slotsUsed += 1;
      started.set(step.name, runStep(step));
    }
    const result = await Promise.race(started.values());
    started.delete(result.step.name);
    if (!result.step.mostlyWaits) slotsUsed -= 1;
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
  if (failed > 0) console.log(`---- ${step.name}\n${output.replace(PASSED_TEST, "").trimEnd()}\n----`);
  const counts = step.count === undefined ? "" : `${passed} passed, ${failed} failed`;
  const mark = failed > 0 ? "FAILED" : "ok    ";
  console.log(`${mark} ${step.name.padEnd(16)} ${counts.padEnd(28)} ${(ms / 1000).toFixed(1)} s`);
}
