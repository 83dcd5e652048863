/**
 * Builds all release artifacts into `dist/release`: the binary for each platform, the npm package, checksums, and
 * release notes that state which binaries were not tested.
 */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { BYTECODE, compileInto } from "./compile.mjs";
import { buildPackage, licenses } from "./package.mjs";
import { BUN, BUN_PACKAGE, ROOT } from "./paths.mjs";

const FOLDER = join(ROOT, "dist/release");
const BUN_CACHE = join(ROOT, "node_modules/.cache/bun-for-release");

/** Maps each platform name (as in Node.js and `bun build --target`) to the npm package that contains Bun for it. */
const PLATFORMS = {
  "linux-x64": "bun-linux-x64",
  "linux-arm64": "bun-linux-aarch64",
  "linux-x64-musl": "bun-linux-x64-musl",
  "linux-arm64-musl": "bun-linux-aarch64-musl",
  "darwin-x64": "bun-darwin-x64",
  "darwin-arm64": "bun-darwin-aarch64",
};

/** Returns the exit code. */
export function release() {
  const { version } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
  rmSync(FOLDER, { recursive: true, force: true });
  mkdirSync(FOLDER, { recursive: true });
  const files = [];
  for (const platform of Object.keys(PLATFORMS)) {
    const file = `sentinel-${version}-${platform}.tar.gz`;
    const isTested = buildProgram(platform, file);
    console.log(`${file}: ${isTested ? "tested" : "untested (cross-compiled)"}`);
    files.push({ file, isTested });
  }
  const tarball = buildPackage();
  renameSync(tarball, join(FOLDER, basename(tarball)));
  console.log(`${basename(tarball)}: test it with npm run test:interop -- package`);
  const changelog = readFileSync(join(ROOT, "CHANGELOG.md"), "utf8");
  writeFileSync(join(FOLDER, "NOTES.md"), releaseNotes(changelog, version, files));
  writeFileSync(join(FOLDER, "SHA256SUMS"), checksums());
  console.log("Wrote NOTES.md and SHA256SUMS to dist/release");
  return 0;
}

function run(command, args, options = {}) {
  const { status, stdout, stderr, error } = spawnSync(command, args, { cwd: ROOT, encoding: "utf8", ...options });
  if (status !== 0) throw new Error(`${command} ${args[0]} failed: ${error?.message ?? `${stdout}${stderr}`}`);
}

/** Builds and archives the binary for a platform. Returns whether it was tested, and throws if the tests fail. */
function buildProgram(platform, file) {
  const staging = join(FOLDER, platform);
  const program = join(staging, "sentinel");
  const isOwn = platform === `${process.platform}-${process.arch}`;
  // Bytecode is specific to the engine, so enable it only for the binary that is tested on this host.
  const flags = isOwn ? [BYTECODE] : [`--target=bun-${platform}`, `--compile-executable-path=${bunFor(platform)}`];
  const failure = compileInto(program, ...flags);
  if (failure !== null) throw new Error(`${platform}: ${failure}`);
  if (isOwn) {
    const env = { ...process.env, SENTINEL_BINARY: program };
    run(BUN, ["test", "--timeout=300000", "./test/binary"], { env });
  }
  writeFileSync(join(staging, "LICENSE"), licenses());
  run("tar", ["-czf", join(FOLDER, file), "-C", staging, "sentinel", "LICENSE"]);
  rmSync(staging, { recursive: true });
  return isOwn;
}

/**
 * Downloads the same Bun version for another platform from npm. `bun build` would otherwise download it from elsewhere.
 */
function bunFor(platform) {
  const { version } = JSON.parse(readFileSync(join(BUN_PACKAGE, "package.json"), "utf8"));
  const name = PLATFORMS[platform];
  const folder = join(BUN_CACHE, `${name}-${version}`);
  const program = join(folder, "package/bin/bun");
  if (existsSync(program)) return program;
  mkdirSync(folder, { recursive: true });
  run("npm", ["pack", "--silent", "--pack-destination", folder, `@oven/${name}@${version}`]);
  const tarball = readdirSync(folder).find((file) => file.endsWith(".tgz"));
  run("tar", ["-xzf", join(folder, tarball), "-C", folder]);
  rmSync(join(folder, tarball));
  return program;
}

/** Returns this version's changelog entry followed by a list of the release files. */
export function releaseNotes(changelog, version, files) {
  const entry = changelog.split(/^## /m).find((part) => part.split(/\s/)[0] === version);
  if (entry === undefined) throw new Error(`CHANGELOG.md has no entry "## ${version}"`);
  const rows = files.map(({ file, isTested }) => {
    const remarks = isTested ? [] : ["untested, because it was cross-compiled"];
    if (file.includes("musl")) remarks.push("needs libstdc++ (`apk add libstdc++`)");
    // On Intel Macs, the binary keeps Bun's original signature, which is no longer valid. The Apple silicon signature
    // is valid.
    if (file.includes("darwin-x64")) {
      remarks.push("sign it before the first run (`codesign --force --sign - sentinel`)");
    }
    return `- \`${file}\`${remarks.length === 0 ? "" : `: ${remarks.join("; ")}`}`;
  });
  return `# Sentinel ${entry.trim()}\n\n### Files\n\n${
    rows.join("\n")
  }\n\nVerify them with \`sha256sum -c SHA256SUMS\`.\n`;
}

/** Returns the checksums of the release files in the format of `sha256sum`. */
function checksums() {
  return readdirSync(FOLDER).sort().map((file) => {
    const digest = createHash("sha256").update(readFileSync(join(FOLDER, file))).digest("hex");
    return `${digest}  ${file}\n`;
  }).join("");
}
