/**
 * Runs the commands of "Exposing a broker to the internet" in docs/authentication.md. The broker and the client each
 * have their own network namespace, linked only to each other. An `/etc/hosts` entry and a private CA stand in for DNS
 * and a public certificate.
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
/** Flags for `unshare` that create isolated namespaces, in which all processes are killed when the first one exits. */
const UNSHARE_FLAGS = [
  "--map-root-user",
  "--net",
  "--mount",
  "--pid",
  "--fork",
  "--kill-child",
  "--mount-proc",
  "sh",
  "-ec",
];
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
ip netns exec caller sh -e caller.sh > responses
cat /proc/[0-9]*/cmdline /proc/[0-9]*/environ > processes
`;

function followGuide(runtime, cwd) {
  const read = (name) => readFileSync(join(cwd, name), "utf8");
  const page = readFileSync(join(ROOT, "docs/authentication.md"), "utf8");
  const section = page.split("## Exposing a broker to the internet")[1];
  const [broker, caller] = [...section.matchAll(/```sh\n(.*?)```/gs)].map((match) => match[1]);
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
  // Throws `CannotRun` if the host does not allow this setup.
  install("unshare", [...UNSHARE_FLAGS, NETWORK], { cwd, env });
  const options = { cwd, env, encoding: "utf8", timeout: RUN_MS_MAX, killSignal: "SIGKILL" };
  const { status, stderr } = spawnSync("unshare", [...UNSHARE_FLAGS, NETWORK + SESSION], options);
  equal(status, 0, stderr);
  const [rejected, stored] = read("responses").trim().split(/\n+/).map((line) => JSON.parse(line));
  equal(rejected.status, 401);
  deepEqual(stored.acks, [{ partition: 0, first: 0, count: 1 }]);
  const visible = read("processes") + read("broker.log") + read("responses");
  ok(visible.includes("--secret-file"));
  for (const name of ["secret", "token"]) ok(!visible.includes(read(name).trim()), `the ${name} is leaked`);
}

await runChecks(async () => {
  for (const runtime of ["bun", "deno"]) {
    const directory = mkdtempSync(join(tmpdir(), "sentinel-internet-"));
    await check(
      `${runtime}: an unauthenticated write is rejected, an authenticated one is stored, and no secret is leaked`,
      () => followGuide(runtime, directory),
    );
    rmSync(directory, { recursive: true, force: true });
  }
});
