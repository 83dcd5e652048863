/**
 * The shared harness of the Kafka client suites. It starts a disk-backed broker, runs a client's checks against it,
 * then verifies the resulting files with Kafka's DumpLogSegments.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { withLock } from "../../tools/lock.mjs";
import { peerAddress, startNodes } from "../clients/broker_process.mjs";
import { ClientRun } from "../clients/client_run.mjs";
import { dumpLogSegments, kafkaClassPath, problemInDump } from "./kafka_libraries.mjs";

/** A prerequisite is missing on this host. The suite reports the reason and counts as neither passed nor failed. */
export class CannotRun extends Error {}

/**
 * Clients that cannot create topics need auto-created topics with several partitions. An external broker must use the
 * same default.
 */
export const PARTITIONS_DEFAULT = 4;

/** Returns the directory into which suites install their dependencies. */
export function cacheDirectory() {
  const cache = process.env.SENTINEL_INTEROP_CACHE;
  if (cache === undefined) throw new CannotRun("SENTINEL_INTEROP_CACHE is not set");
  mkdirSync(cache, { recursive: true });
  return cache;
}

/**
 * Runs an installation command. Throws `CannotRun` with the last lines of its output if it fails.
 * @returns the command's stdout
 */
export function install(command, args, options = {}) {
  const run = spawnSync(command, args, { encoding: "utf8", timeout: 400_000, ...options });
  if (run.error !== undefined) throw new CannotRun(`${command}: ${run.error.message}`);
  if (run.status !== 0) {
    const lastLines = `${run.stdout}\n${run.stderr}`.trim().split("\n").slice(-3).join(" | ");
    throw new CannotRun(`${command} ${args[0]} failed: ${lastLines}`);
  }
  return run.stdout;
}

/**
 * Calls `work` to install something in `folder`, unless `file` exists. Suites run concurrently, so this waits for
 * another suite that is installing in the same folder. An installation that was interrupted is removed and repeated.
 * @param {string} folder
 * @param {string} file
 * @param {() => unknown} work
 */
export function installOnce(folder, file, work) {
  const incomplete = `${folder}.incomplete`;
  withLock(folder, () => {
    if (existsSync(file) && !existsSync(incomplete)) return;
    writeFileSync(incomplete, "");
    rmSync(folder, { recursive: true, force: true });
    work();
    rmSync(incomplete);
  });
}

/**
 * Installs an npm package (`NAME@VERSION`) without running its scripts. Returns the path of `file`, which is relative
 * to `node_modules`.
 * @param {string} spec
 * @param {string} file
 */
export function npmPackageFile(spec, file) {
  const folder = join(cacheDirectory(), spec);
  const path = join(folder, "node_modules", file);
  installOnce(folder, path, () => {
    mkdirSync(folder, { recursive: true });
    install("npm", ["install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", folder, spec]);
  });
  return path;
}

/**
 * Unpacks a program and its libraries from Debian packages into the cache, without modifying the host. `root` is the
 * directory of the unpacked files, and `env` is the environment that the program requires.
 */
export function debianProgram(cache, name, packages) {
  const root = join(cache, name);
  const find = () => ["usr/bin", "usr/sbin"].map((folder) => join(root, folder, name)).find(existsSync);
  installOnce(root, join(root, "usr"), () => {
    mkdirSync(root, { recursive: true });
    try {
      unpackPackages(root, packages);
    } catch (error) {
      if (!(error instanceof CannotRun)) throw error;
      withLock(join(cache, "apt"), () => install("apt-get", ["-qq", "update"]));
      unpackPackages(root, packages);
    }
  });
  const command = find();
  if (command === undefined) throw new CannotRun(`Debian package ${packages[0]} does not contain ${name}`);
  // The multiarch library directories, and the program's private one.
  const folders = ["lib", "usr/lib"].map((folder) => join(root, folder)).filter(existsSync).flatMap((folder) =>
    readdirSync(folder).filter((entry) => entry === name || entry.includes("linux-gnu")).map((entry) =>
      join(folder, entry)
    )
  );
  return { root, command, env: { ...process.env, LD_LIBRARY_PATH: folders.join(":") } };
}

function unpackPackages(root, packages) {
  install("apt-get", ["-qq", "download", ...packages], { cwd: root });
  for (const file of readdirSync(root).filter((name) => name.endsWith(".deb"))) {
    install("dpkg-deb", ["-x", file, "."], { cwd: root });
  }
}

/**
 * Runs a suite, prints its summary line and exits. `prepare(cache)` installs the client and returns whatever `run`
 * needs, including `version` for the compatibility table. `run(clientRun, address, prepared)` runs the checks. `codecs`
 * maps parts of topic names to the codec that those topics' batches must use.
 */
export async function runSuite(name, { prepare, run, codecs = {} }) {
  try {
    const cache = cacheDirectory();
    const prepared = await prepare(cache);
    const clientRun = new ClientRun(name, prepared.version);
    const peer = peerAddress();
    if (peer !== null) await run(clientRun, peer, prepared);
    else await runAgainstOwn(clientRun, cache, codecs, (address) => run(clientRun, address, prepared));
    clientRun.save();
    console.log(`${clientRun.count("ok")} passed, ${clientRun.count("failed")} failed`);
    process.exit(clientRun.count("failed") === 0 ? 0 : 1);
  } catch (error) {
    if (!(error instanceof CannotRun)) throw error;
    console.log(`cannot run: ${error.message}`);
    process.exit(0);
  }
}

async function runAgainstOwn(clientRun, cache, codecs, run) {
  const directory = mkdtempSync(join(tmpdir(), "sentinel-interop-"));
  const dataPath = join(directory, "data");
  const runtime = process.env.SENTINEL_INTEROP_RUNTIME ?? "bun";
  try {
    const broker = await startNodes(runtime, { dataPath, args: ["--partitions", String(PARTITIONS_DEFAULT)] });
    try {
      await run(broker.address);
    } finally {
      await broker.stop().catch((error) => clientRun.add("failed", "the broker", error.message));
    }
    await checkFiles(clientRun, cache, dataPath, codecs);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Checks that Kafka can read every partition that the clients wrote, and that batches keep the producer's codec. */
async function checkFiles(clientRun, cache, dataPath, codecs) {
  let classPath;
  try {
    classPath = kafkaClassPath(cache);
  } catch (error) {
    if (!(error instanceof CannotRun)) throw error;
    console.log(`        skipped the file checks: ${error.message}`);
    return;
  }
  const files = readdirSync(dataPath, { recursive: true }).map((path) => join(dataPath, String(path)))
    .filter((path) => /-\d+\/\d{20}\.(log|index|timeindex|snapshot)$/.test(path) && statSync(path).size > 0)
    .filter((path) => !path.includes("/__cluster_metadata-")).sort();
  const dump = await dumpLogSegments(classPath, ["--deep-iteration", "--files", files.join(",")]);
  const problem = problemInDump(dump);
  const logs = files.filter((path) => path.endsWith(".log")).length;
  const what = `Kafka's DumpLogSegments reads the ${logs} segments and their indexes`;
  clientRun.add(
    problem === null && logs > 0 ? "ok" : "failed",
    "files",
    problem === null ? what : `${what}: ${problem}`,
  );
  for (const [namePart, codec] of Object.entries(codecs)) {
    const found = codecsOf(dump.stdout, namePart);
    const matches = found.length === 1 && found[0] === codec;
    const text = `topics …${namePart} are stored in ${codec}`;
    clientRun.add(
      matches ? "ok" : "failed",
      "files",
      matches ? text : `${text}: found ${found.join(", ") || "nothing"}`,
    );
  }
}

/** Returns the codecs of the batches in topics whose names contain `part`. */
function codecsOf(dump, part) {
  const found = new Set();
  let isSelected = false;
  for (const line of dump.split("\n")) {
    const file = /^Dumping .*\/([^/]+)-\d+\/\d{20}\.log$/.exec(line);
    if (file !== null) isSelected = file[1].includes(part);
    const codec = /^baseOffset: .* compresscodec: (\w+)/.exec(line);
    if (isSelected && codec !== null && !line.includes("isControl: true")) found.add(codec[1]);
  }
  return [...found];
}
