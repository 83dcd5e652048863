/** Verifies that Debian's syslog-ng can ship logs to the HTTP API, as NDJSON with plain values. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { startBroker } from "../clients/broker_process.mjs";
import { equal, until } from "../clients/checks.mjs";
import { cacheDirectory, CannotRun, debianProgram, install } from "./suite.mjs";

const PACKAGES = [
  "syslog-ng-core",
  "syslog-ng-mod-http",
  "libcurl4",
  "libivykis0",
  "libjson-c5",
  "libnet1",
  "libpcre3",
  "libwrap0",
];
const LINES = Array.from({ length: 3_000 }, (_, index) => `line "${index}" äöü`);

function configuration(version, lines, http) {
  return `@version: ${version}
source lines { file("${lines}" flags(no-parse)); };
destination broker {
  http(
    url("${http}/v1/topics/logs/records?values=true")
    method("POST")
    headers("Content-Type: application/x-ndjson")
    body('$(format-json message="$MSG" id=int64(9007199254740993))')
    delimiter("\\n")
    batch-lines(500)
    batch-timeout(200)
  );
};
log { source(lines); destination(broker); };
`;
}

async function storedValues(http) {
  const values = [];
  let query = "from=earliest";
  while (true) {
    const response = await fetch(`${http}/v1/topics/logs/records?limit=1000&${query}`);
    if (response.status === 404) return values;
    const { records, cursor } = await response.json();
    if (records.length === 0) return values;
    values.push(...records.map((record) => record.value));
    query = `cursor=${cursor}`;
  }
}

async function checkRuntime(runtime, { root, command, env, version }) {
  const folder = mkdtempSync(join(tmpdir(), "sentinel-syslog-ng-"));
  const file = (name) => join(folder, name);
  const broker = await startBroker(runtime);
  writeFileSync(file("lines"), `${LINES.join("\n")}\n`);
  writeFileSync(file("config"), configuration(version, file("lines"), broker.http));
  const pathFlags = ["-f", file("config"), "-R", file("state"), "-c", file("control"), `--pidfile=${file("pid")}`];
  const modules = `--module-path=${join(root, "usr/lib/syslog-ng", version)}`;
  const shipper = spawn(command, ["-F", "-e", "--no-caps", modules, ...pathFlags], {
    env,
    stdio: ["ignore", "ignore", "pipe"],
  });
  let errors = "";
  shipper.stderr.on("data", (text) => errors = (errors + text).slice(-1_000));
  const exited = once(shipper, "close");
  try {
    let values = [];
    await until(async () => {
      values = await storedValues(broker.http);
      return values.length >= LINES.length;
    }, () => `${values.length} of ${LINES.length} lines: ${errors}`);
    equal(values.map((value) => JSON.parse(value).message), LINES, "the lines");
    equal(values.filter((value) => !value.includes('"id":9007199254740993')), [], "values whose 64-bit id was altered");
  } finally {
    shipper.kill("SIGKILL");
    await exited;
    rmSync(folder, { recursive: true, force: true });
    await broker.stop();
  }
}

try {
  const program = debianProgram(cacheDirectory(), "syslog-ng", PACKAGES);
  const about = install(program.command, ["--version"], { env: program.env });
  const version = /\((\d+\.\d+)/.exec(about)[1];
  let failed = 0;
  for (const runtime of ["bun", "deno"]) {
    const what =
      `syslog-ng ${version}, broker on ${runtime}: ${LINES.length} lines are stored once, in order and unchanged`;
    try {
      await checkRuntime(runtime, { ...program, version });
      console.log(`ok      ${what}`);
    } catch (error) {
      failed += 1;
      console.log(`FAILED  ${what}: ${error.message}`);
    }
  }
  console.log(`${2 - failed} passed, ${failed} failed`);
  process.exit(failed === 0 ? 0 : 1);
} catch (error) {
  if (!(error instanceof CannotRun)) throw error;
  console.log(`cannot run: ${error.message}`);
}
