/**
 * The README's "Reach it from the internet", line by line as it stands there. Broker and caller have a network namespace each,
 * with one cable between them and none to this machine. The README takes a name in the DNS and a certificate for granted:
 * here they are a line in `/etc/hosts` and an authority of our own.
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../../tools/paths.mjs";
import { commandLine } from "../clients/broker_process.mjs";
import { check, runChecks } from "./counted_checks.mjs";
import { install } from "./suite.mjs";

const RUN_MS_MAX = 120_000;
/** All processes in there end with the first. */
const APART = ["--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec"];
const NETWORK = `
printf '127.0.0.1 localhost\\n192.0.2.1 log.example\\n' > hosts
mount --bind hosts /etc/hosts
mount -t tmpfs tmpfs /run
ip netns add caller
ip link add name near type veth peer name far netns caller
ip address add 192.0.2.1/24 dev near
ip link set near up
ip -n caller address add 192.0.2.2/24 dev far
ip -n caller link set far up
ip netns exec caller curl --version
`;
const SESSION = `
SENTINEL_READY_FILE=ready sh -e broker.sh > broker.log 2>&1 &
until [ -e ready ]; do kill -0 $! || { cat broker.log >&2; exit 1; }; sleep 0.1; done
ip netns exec caller sh -e caller.sh > answers
cat /proc/[0-9]*/cmdline /proc/[0-9]*/environ > processes
`;

function followReadme(runtime, cwd) {
  const read = (name) => readFileSync(join(cwd, name), "utf8");
  const section = readFileSync(join(ROOT, "README.md"), "utf8").split("## Reach it from the internet")[1];
  const [broker, caller] = /```sh\n(.*?)```/s.exec(section)[1].split("\n\n");
  const sentinel = `sentinel() { "${commandLine(runtime).join('" "')}" "$@"; }`;
  writeFileSync(join(cwd, "broker.sh"), `${sentinel}\n${broker}`);
  writeFileSync(join(cwd, "caller.sh"), `${sentinel}\ncurl() { command curl "$@"; echo; }\n${caller}`);
  install("sh", [join(ROOT, "deploy/tls/certificate.sh"), cwd, "server", "log.example"]);
  for (const kind of ["pem", "key"]) writeFileSync(join(cwd, `log.${kind}`), read(`server.${kind}`), { mode: 0o600 });
  const ca = join(cwd, "ca.pem");
  const env = {
    PATH: process.env.PATH,
    HOME: process.env.HOME,
    CURL_CA_BUNDLE: ca,
    NODE_EXTRA_CA_CERTS: ca,
    DENO_CERT: ca,
  };
  // Whether this machine allows it.
  install("unshare", [...APART, NETWORK], { cwd, env });
  const options = { cwd, env, encoding: "utf8", timeout: RUN_MS_MAX, killSignal: "SIGKILL" };
  const { status, stderr } = spawnSync("unshare", [...APART, NETWORK + SESSION], options);
  equal(status, 0, stderr);
  const [refused, stored] = read("answers").trim().split(/\n+/).map((line) => JSON.parse(line));
  equal(refused.status, 401);
  deepEqual(stored.acks, [{ partition: 0, first: 0, count: 1 }]);
  const shown = read("processes") + read("broker.log") + read("answers");
  ok(shown.includes("--secret-file"));
  for (const name of ["secret", "token"]) ok(!shown.includes(read(name).trim()), `the ${name} can be seen`);
}

await runChecks(async () => {
  for (const runtime of ["bun", "deno"]) {
    const directory = mkdtempSync(join(tmpdir(), "sentinel-internet-"));
    await check(
      `${runtime}: refused, then stored; no secret in the log or the list of processes`,
      () => followReadme(runtime, directory),
    );
    rmSync(directory, { recursive: true, force: true });
  }
});
