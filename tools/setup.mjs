/**
 * Prepares a fresh clone: installs the packages in package-lock.json and ensures that `bun` and `deno` are usable. It
 * is fast when nothing is missing, is safe to run concurrently, and logs only to stderr.
 */
import { spawn, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { BUN, BUN_PACKAGE, DENO, DENO_PACKAGE, ROOT } from "./paths.mjs";

const LOCK = join(ROOT, ".setup-lock");
const LOCK_OWNER = join(LOCK, "pid");
/** A lock without a pid file is still being created, or its creator died. It counts as abandoned after this long. */
const LOCK_UNOWNED_MS_MAX = 10_000;
const LOCK_POLL_MS = 100;
const PROGRESS_EVERY_MS = 8_000;

/** Installs whatever is missing. On failure, prints the reason and exits. */
export async function setUp() {
  if (isReady()) return;
  acquireLock();
  try {
    if (!packagesAreInstalled()) await installPackages();
    // --ignore-scripts skips the install scripts that put the two executables in place, so run them explicitly.
    if (!bunStarts()) await runPackageScript(BUN_PACKAGE, "install.js");
    if (!existsSync(DENO)) await runPackageScript(DENO_PACKAGE, "install.cjs");
    if (!isReady()) fail("Setup finished, but bun or deno does not run on this machine");
  } finally {
    rmSync(LOCK, { recursive: true, force: true });
  }
}

function isReady() {
  return packagesAreInstalled() && existsSync(DENO) && bunStarts();
}

function bunStarts() {
  return spawnSync(BUN, ["--version"], { stdio: "ignore" }).status === 0;
}

/**
 * Compares npm's record of installed packages with package-lock.json. File times are unreliable after a clone or copy.
 */
function packagesAreInstalled() {
  const wanted = readPackages(join(ROOT, "package-lock.json"));
  const installed = readPackages(join(ROOT, "node_modules/.package-lock.json"));
  if (wanted === null) fail("package-lock.json is missing or corrupt");
  if (installed === null) return false;
  return Object.entries(wanted).every(([path, entry]) => {
    if (path === "") return true;
    if (installed[path] === undefined) return entry.optional === true;
    return installed[path].version === entry.version && existsSync(join(ROOT, path));
  });
}

function readPackages(file) {
  try {
    return JSON.parse(readFileSync(file, "utf8")).packages ?? null;
  } catch {
    return null;
  }
}

async function installPackages() {
  console.error("Installing packages (npm ci)...");
  const args = ["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel", "error"];
  // Prefer the npm that started this script, because there may be none on the PATH.
  const own = process.env.npm_execpath;
  const { code, output, error } = own?.endsWith(".js") && /npm-cli/.test(own)
    ? await run(process.execPath, [own, ...args], { cwd: ROOT })
    : await run("npm", args, { cwd: ROOT, shell: process.platform === "win32" });
  if (error?.code === "ENOENT") fail("Cannot install the packages: npm is not on the PATH");
  if (code !== 0) fail(`npm ci failed:\n${output}`);
}

async function runPackageScript(directory, script) {
  const { code, output } = await run(process.execPath, [join(directory, script)], { cwd: directory });
  if (code !== 0) fail(`${script} in ${directory} failed:\n${output}`);
}

/** Runs a program to completion and prints a progress message every few seconds. */
function run(command, args, options) {
  const startMs = performance.now();
  const progress = setInterval(() => {
    console.error(`Still installing after ${Math.round((performance.now() - startMs) / 1_000)} s...`);
  }, PROGRESS_EVERY_MS);
  return new Promise((resolve) => {
    const child = spawn(command, args, { ...options, stdio: ["ignore", "pipe", "pipe"] });
    let output = "";
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding("utf8").on("data", (text) => output += text);
    child.on("error", (error) => resolve({ code: null, output: error.message, error }));
    child.on("close", (code) => resolve({ code, output, error: null }));
  }).finally(() => clearInterval(progress));
}

/** Waits until no other setup is running in this checkout. Takes over a lock whose owner has exited. */
function acquireLock() {
  let hasLogged = false;
  while (true) {
    try {
      mkdirSync(LOCK);
      writeFileSync(LOCK_OWNER, String(process.pid));
      return;
    } catch (error) {
      if (error.code !== "EEXIST") fail(`Cannot set up in ${ROOT}: ${error.message}`);
    }
    if (lockIsAbandoned()) rmSync(LOCK, { recursive: true, force: true });
    else if (!hasLogged) console.error("Waiting for another setup in this checkout to finish...");
    hasLogged = true;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LOCK_POLL_MS);
  }
}

function lockIsAbandoned() {
  let owner = 0;
  try {
    owner = Number(readFileSync(LOCK_OWNER, "utf8"));
  } catch {
    owner = 0;
  }
  if (owner === 0) {
    const status = statSync(LOCK, { throwIfNoEntry: false });
    return status !== undefined && Date.now() - status.mtimeMs > LOCK_UNOWNED_MS_MAX;
  }
  try {
    process.kill(owner, 0);
    return false;
  } catch (error) {
    return error.code === "ESRCH";
  }
}

function fail(reason) {
  console.error(reason);
  releaseLock();
  process.exit(1);
}

/** Releases the lock if this process holds it. `fail` needs this because `process.exit()` skips `finally` blocks. */
function releaseLock() {
  try {
    if (readFileSync(LOCK_OWNER, "utf8") === String(process.pid)) rmSync(LOCK, { recursive: true, force: true });
  } catch {
    // The lock does not exist.
  }
}
