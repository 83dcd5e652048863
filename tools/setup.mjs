/**
 * Prepares a fresh clone: installs the packages in package-lock.json and ensures that `bun` and `deno` are usable. It
 * is fast when nothing is missing, is safe to run concurrently, and logs only to stderr.
 */
import { spawn, spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { acquireLock, releaseLock } from "./lock.mjs";
import { BUN, BUN_PACKAGE, DENO, DENO_PACKAGE, ROOT } from "./paths.mjs";

const LOCK = join(ROOT, ".setup-lock");
const PROGRESS_EVERY_MS = 8_000;

/** Installs whatever is missing. On failure, prints the reason and exits. */
export async function setUp() {
  if (isReady()) return;
  try {
    acquireLock(LOCK);
  } catch (error) {
    fail(`Cannot set up in ${ROOT}: ${error.message}`);
  }
  try {
    if (!packagesAreInstalled()) await installPackages();
    // --ignore-scripts skips the install scripts that put the two executables in place, so run them explicitly.
    if (!bunStarts()) await runPackageScript(BUN_PACKAGE, "install.js");
    if (!existsSync(DENO)) await runPackageScript(DENO_PACKAGE, "install.cjs");
    if (!isReady()) fail("Setup finished, but bun or deno does not run on this machine");
  } finally {
    releaseLock(LOCK);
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
function fail(reason) {
  console.error(reason);
  // `process.exit()` skips `finally` blocks.
  releaseLock(LOCK);
  process.exit(1);
}
