/**
 * Verifies the npm package as users get it: packed, installed into an empty folder, used from each test runner, and
 * started with npx. Runs on the oldest supported Node.js version and on a newer one.
 */
import { spawn, spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import process from "node:process";
import { withLock } from "../../tools/lock.mjs";
import { nodeProgram } from "../../tools/node_program.mjs";
import { buildPackage } from "../../tools/package.mjs";
import { BUN, DENO, ROOT, TSC } from "../../tools/paths.mjs";
import { IS_NAMED } from "./counted_checks.mjs";
import { cacheDirectory, CannotRun, install } from "./suite.mjs";

const NAME = "@sentinel-log/broker";
const RUNNERS = ["vitest@5.1.2", "jest@30.5.2", "jsdom@31.3.0", "@sinonjs/fake-timers@15.5.0", "kafkajs@2.2.4"];
const NODE_MAJORS = [22, 24];
const COMMAND_MS_MAX = 5 * 60_000;
/**
 * docs/testing.md promises a second for each of its Vitest examples. Only the long form can check that, because it has
 * the machine to itself.
 */
const EXAMPLE_MS_MAX = IS_NAMED ? 1_000 : Infinity;
/** A busy host can slow down any single run, so each example's best time counts. */
const EXAMPLE_RUNS_MAX = 3;

let passed = 0;
let failed = 0;

async function check(title, body) {
  try {
    await body();
    passed++;
    console.log(`ok      ${title}`);
  } catch (error) {
    failed++;
    console.log(`failed  ${title}: ${error.message}`);
  }
}

/** Runs a program to completion in `cwd`. Throws with its output if it fails. */
function run(cwd, command, args, env = process.env) {
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    cwd,
    env: { ...env, NO_COLOR: "1" },
    encoding: "utf8",
    timeout: COMMAND_MS_MAX,
  });
  if (status === 0) return stdout;
  throw new Error(`${command} ${args.join(" ")} exited with ${error?.message ?? status}\n${stdout}${stderr}`);
}

function equal(found, wanted) {
  const [a, b] = [found, wanted].map((value) => JSON.stringify(value));
  if (a !== b) throw new Error(`expected ${b}, got ${a}`);
}

/**
 * Installs the test runners once. Projects are created below this folder, so that each has only Sentinel's package
 * installed.
 */
function installRunners(cache) {
  const folder = join(cache, "package-runners");
  const wanted = JSON.stringify({ private: true, description: RUNNERS.join(" ") });
  const manifest = join(folder, "package.json");
  if (existsSync(manifest) && JSON.parse(readFileSync(manifest, "utf8")).description === RUNNERS.join(" ")) {
    return folder;
  }
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  install("npm", ["install", "--no-audit", "--no-fund", "--no-save", "--prefix", folder, ...RUNNERS], { cwd: folder });
  writeFileSync(manifest, wanted);
  return folder;
}

/** Starts a broker and resolves once it has written its ready file. `stop` resolves to the exit code. */
async function startBroker(cwd, command, args, env) {
  const readyFile = join(cwd, "ready.json");
  rmSync(readyFile, { force: true });
  const all = [...args, "--port", "0", "--http-port", "0", "--ready-file", readyFile];
  const child = spawn(command, all, { cwd, env, stdio: ["ignore", "pipe", "pipe"] });
  let output = "";
  child.stdout.on("data", (chunk) => output += chunk);
  child.stderr.on("data", (chunk) => output += chunk);
  const exited = new Promise((resolve) => child.on("close", resolve));
  let hasExited = false;
  exited.then(() => hasExited = true);
  while (!existsSync(readyFile)) {
    if (hasExited) throw new Error(`The broker exited before it was ready\n${output}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  const ready = JSON.parse(readFileSync(readyFile, "utf8"));
  return {
    ...ready,
    stop: () => {
      // npx starts the broker as a separate process.
      process.kill(ready.pid, "SIGTERM");
      return exited;
    },
  };
}

async function checkProgram(project, env, data) {
  const npx = ["--no-install", NAME];
  const broker = await startBroker(project, "npx", [...npx, "serve", "--data", data], env);
  try {
    const body = JSON.stringify({ records: [{ value: "by fetch" }] });
    const headers = { "content-type": "application/json" };
    const response = await fetch(`${broker.http}/v1/topics/t/records`, { method: "POST", headers, body });
    equal(response.status, 200);
    const more = ["-topic", "t", "-broker", broker.binary];
    run(project, "npx", [...npx, "produce", ...more, "-message", "by the command"], env);
    const read = run(project, "npx", [...npx, "consume", ...more, "-from-beginning", "-raw"], env);
    equal(read, "by fetch\nby the command\n");
  } finally {
    equal(await broker.stop(), 0);
  }
  const again = await startBroker(project, "npx", [...npx, "serve", "--data", data], env);
  try {
    const page = await (await fetch(`${again.http}/v1/topics/t/records?from=earliest`)).json();
    equal(page.records.map(({ value }) => value), ["by fetch", "by the command"]);
  } finally {
    equal(await again.stop(), 0);
  }
}

/** Runs the Vitest examples of docs/testing.md unchanged. Each is a file, so its time includes a cold start. */
function checkDocumentedTests(project, node, vitest, env) {
  const page = readFileSync(join(ROOT, "docs/testing.md"), "utf8");
  const examples = [...page.matchAll(/^```ts\n([^]*?)^```$/gm)].map((match) => match[1])
    .filter((code) => code.includes('from "vitest"'));
  equal(examples.length, 3);
  examples.forEach((code, at) => writeFileSync(join(project, `documented_${at}.test.ts`), code));
  const args = ["run", "documented", "--no-file-parallelism", "--testTimeout=60000", "--reporter=default"];
  const bestMs = new Map();
  for (let round = 0; round < EXAMPLE_RUNS_MAX; round++) {
    run(project, node, [vitest, ...args, "--reporter=json", "--outputFile=documented.json"], env);
    const { testResults } = JSON.parse(readFileSync(join(project, "documented.json"), "utf8"));
    for (const { title, duration } of testResults.flatMap((file) => file.assertionResults)) {
      bestMs.set(title, Math.min(Math.round(duration), bestMs.get(title) ?? Infinity));
    }
    equal(bestMs.size, examples.length);
    if (Math.max(...bestMs.values()) < EXAMPLE_MS_MAX) break;
  }
  const times = [...bestMs].map(([title, ms]) => `        ${ms} ms: ${title}`).join("\n");
  if (Math.max(...bestMs.values()) >= EXAMPLE_MS_MAX) throw new Error(`expected under ${EXAMPLE_MS_MAX} ms\n${times}`);
  console.log(times);
}

async function checkUnderNode(major, runners, project) {
  const node = nodeProgram(major);
  const env = { ...process.env, PATH: `${dirname(node)}${delimiter}${process.env.PATH}` };
  const bin = (path) => join(runners, "node_modules", path);
  const name = `Node.js ${run(project, node, ["--version"]).trim()}`;
  await check(`${name}: node --test`, () => run(project, node, ["--test", "node.test.mjs"], env));
  await check(
    `${name}: vitest`,
    () => run(project, node, [bin("vitest/vitest.mjs"), "run", "vitest.test.mjs", "jsdom.test.mjs"], env),
  );
  if (major === NODE_MAJORS.at(-1)) {
    await check(
      `${name}: the Vitest examples of docs/testing.md pass${IS_NAMED ? ", each in under a second" : ""}`,
      () => checkDocumentedTests(project, node, bin("vitest/vitest.mjs"), env),
    );
  }
  await check(`${name}: jest`, () => {
    const args = ["--rootDir", project, "--testMatch", "**/jest.test.cjs", "--testTimeout", "60000"];
    run(project, node, [bin("jest/bin/jest.js"), ...args], env);
  });
  await check(
    `${name}: npx ${NAME} keeps records produced over HTTP and by the CLI across a restart`,
    () => checkProgram(project, env, `data-${major}`),
  );
}

async function checkAll(cache) {
  const runners = withLock(join(cache, "package-runners"), () => installRunners(cache));
  const tarball = buildPackage();
  const project = mkdtempSync(join(runners, "project-"));
  try {
    writeFileSync(join(project, "package.json"), "{}");
    run(project, "npm", ["install", "--no-audit", "--no-fund", "--offline", tarball]);
    await check("the package installs without dependencies", () => {
      equal(readdirSync(join(project, "node_modules")).filter((name) => !name.startsWith(".")), ["@sentinel-log"]);
    });
    cpSync(join(ROOT, "test/interop/programs/package"), project, { recursive: true });
    for (const major of NODE_MAJORS) await checkUnderNode(major, runners, project);
    await check("bun test", () => run(project, BUN, ["test", "--timeout=60000", "./bun.test.mjs"]));
    await check("deno test", () => run(project, DENO, ["test", "-A", "--no-check", "deno.test.mjs"]));
    await check("the type declarations work in ES modules and CommonJS", () => {
      const flags = [
        "--ignoreConfig",
        "--noEmit",
        "--strict",
        "--module",
        "nodenext",
        "--target",
        "es2022",
        "--types",
        "",
      ];
      run(project, process.execPath, [TSC, ...flags, "types.mts", "types.cts"]);
    });
    await check("an unsupported Node.js version gets a clear error", () => {
      const old = spawnSync(nodeProgram(20), ["node_modules/.bin/sentinel"], { cwd: project, encoding: "utf8" });
      equal([old.status, /^Sentinel needs Node\.js 22\.18 or later; this is 20\./.test(old.stderr)], [1, true]);
    });
  } finally {
    rmSync(project, { recursive: true, force: true });
  }
}

try {
  await checkAll(cacheDirectory());
  console.log(`${passed} passed, ${failed} failed`);
  process.exitCode = failed === 0 ? 0 : 1;
} catch (error) {
  if (!(error instanceof CannotRun)) throw error;
  console.log(`cannot run: ${error.message}`);
}
