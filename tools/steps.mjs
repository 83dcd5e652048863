/** Runs steps beside each other, as many as there are places, and tells how each went. */
import { spawn } from "node:child_process";
import { ROOT } from "./paths.mjs";

/**
 * A step: `name`, `command` with `args`, `env` to add, `after` (names of steps that must have ended), `count` (reads
 * `{passed, failed}` from the output; without it the step itself counts as one), `silentMsMax` in place of ten minutes,
 * `mostlyWaits`: it needs little of the processor, and takes no place.
 */

const PLACES = 2;
/** A program that has written nothing for so long hangs. How long it runs in all depends on the machine's load. */
const SILENT_MS_MAX = 10 * 60_000;
/** While steps run, a line says how far they are, also where no terminal shows it. */
const PROGRESS_EVERY_MS = 8_000;
/** A passed test: `(pass) title [1.20ms]` is Bun's line, `title ... ok (1ms)` Deno's, `✔ title (1.2ms)` Node's. */
const PASSED_TEST = /^(?:\(pass\) .*|.* \.\.\. ok \(\S+\)|\s*✔ .* \(\S+ms\))\n/gm;
const PROGRESS_COLUMNS_MAX = 70;

/** The programs that run, with the step and the output so far of each. */
const running = new Map();
let progressTimer = null;

function killGroup(child, signal) {
  try {
    process.kill(-child.pid, signal);
  } catch {
    // It has ended.
  }
}

let interruptible = false;

/** What we started must not outlive us. Only once something was: the broker in the foreground handles its own signals. */
function endWithUs() {
  if (interruptible) return;
  interruptible = true;
  for (const [signal, code] of [["SIGINT", 130], ["SIGTERM", 143], ["SIGHUP", 129]]) {
    process.on(signal, () => {
      for (const child of running.keys()) killGroup(child, "SIGKILL");
      process.exit(code);
    });
  }
}

/** Runs a step's program to its end; its output in one text, in the order it came. */
export function runStep(step) {
  endWithUs();
  return new Promise((resolve) => {
    const startMs = performance.now();
    const env = { ...process.env, NO_COLOR: "1", ...step.env };
    delete env.FORCE_COLOR;
    // A group of its own: what a test has started and left behind ends with it.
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
      if (timedOut) end(1, `Killed: it wrote nothing for ${silentMsMax / 1000} s\n`);
      else end(code ?? 1, signal === null ? "" : `Ended by ${signal}\n`);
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

/** How far a program is: the number of its passed tests, or else the last line that it wrote. */
export function progressOf(output) {
  const passed = output.match(PASSED_TEST)?.length ?? 0;
  if (passed > 0) return `, ${passed} tests passed`;
  const last = output.trimEnd().split("\n").at(-1);
  return last === "" ? "" : `, ${last.slice(0, PROGRESS_COLUMNS_MAX)}`;
}

/** A step that ends badly has failed, whatever its summary says; a test step that ran nothing proves nothing. */
export function outcome(step, code, output) {
  const counted = step.count === undefined ? { passed: code === 0 ? 1 : 0, failed: 0 } : step.count(output);
  const isOk = code === 0 && counted.failed === 0 && counted.passed > 0;
  return { passed: counted.passed, failed: isOk ? 0 : Math.max(1, counted.failed) };
}

/** Runs all steps, prints a line for each as it ends, and what a failed one wrote; resolves to the sums and results. */
export async function runSteps(steps) {
  const waiting = [...steps];
  const started = new Map();
  let placesTaken = 0;
  const ended = new Set();
  const results = [];
  while (waiting.length > 0 || started.size > 0) {
    while (true) {
      const at = waiting.findIndex(({ after = [], mostlyWaits = false }) =>
        (mostlyWaits || placesTaken < PLACES) && after.every((name) => ended.has(name))
      );
      if (at < 0) break;
      const [step] = waiting.splice(at, 1);
      if (!step.mostlyWaits) placesTaken += 1;
      started.set(step.name, runStep(step));
    }
    const result = await Promise.race(started.values());
    started.delete(result.step.name);
    if (!result.step.mostlyWaits) placesTaken -= 1;
    ended.add(result.step.name);
    results.push(result);
    tell(result);
  }
  const failures = results.filter(({ failed }) => failed > 0).map(({ step }) => step.name);
  if (failures.length > 0) console.log(`Failed: ${failures.join(", ")}`);
  const sum = (name) => results.reduce((total, result) => total + result[name], 0);
  return { passed: sum("passed"), failed: sum("failed"), results };
}

function tell({ step, passed, failed, ms, output }) {
  if (failed > 0) console.log(`---- ${step.name}\n${output.replace(PASSED_TEST, "").trimEnd()}\n----`);
  const counts = step.count === undefined ? "" : `${passed} passed, ${failed} failed`;
  const mark = failed > 0 ? "FAILED" : "ok    ";
  console.log(`${mark} ${step.name.padEnd(16)} ${counts.padEnd(28)} ${(ms / 1000).toFixed(1)} s`);
}
