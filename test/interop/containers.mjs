/**
 * Emulates the container image without a container daemon. The binary runs as the image's user, in a root directory
 * that contains only Debian's C libraries. Each container has its own volume and IP address, on a network that is
 * isolated from the host.
 */
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import {
  chownSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { BINARY, ROOT } from "../../tools/paths.mjs";
import { equal, until } from "../clients/checks.mjs";
import { install } from "./suite.mjs";

const USER_ID = 65532;
const WAIT_MS_MAX = 180_000;
const RETRY_MS = 500;
const IMAGE_ENVIRONMENT = Object.fromEntries(
  readFileSync(join(ROOT, "deploy/docker/Dockerfile"), "utf8").replace(/^#.*/gm, "").match(/SENTINEL_\w+=\S+/g)
    .map((pair) => pair.split("=")),
);

function createRoot(cache) {
  if (!existsSync(BINARY)) install("npm", ["run", "compile"], { cwd: ROOT });
  const root = join(cache, "bare-root");
  for (const folder of ["data", "etc", "proc", "dev"]) mkdirSync(join(root, folder), { recursive: true });
  if (!existsSync(join(root, "usr/lib"))) {
    install("apt-get", ["-qq", "download", "libc6", "libgcc-s1", "libstdc++6"], { cwd: root });
    install("sh", ["-c", "for file in *.deb; do dpkg-deb -x $file .; done"], { cwd: root });
  }
  copyFileSync(BINARY, join(root, "sentinel"));
  return root;
}

/** Writes the files of the Secret `sentinel-tls` to `mount`, as the comment in the Kubernetes manifest describes. */
function issueCertificate(folder, mount) {
  const names = ["sentinel", "sentinel-http", "localhost", "*.sentinel.default.svc"];
  execFileSync(join(ROOT, "deploy/tls/certificate.sh"), [folder, "server", ...names]);
  mkdirSync(mount, { recursive: true });
  for (const [name, source] of [["tls.crt", "server.pem"], ["tls.key", "server.key"], ["ca.crt", "ca.pem"]]) {
    writeFileSync(join(mount, name), readFileSync(join(folder, source)));
  }
}

/** Starts a process that holds new network and mount namespaces, set up by `commands`. */
async function openNamespaces(commands, cwd, children) {
  const script = [...commands, "echo", "exec cat"].join(" && ");
  const holder = spawn("unshare", ["--net", "--mount", "sh", "-c", script], {
    cwd,
    stdio: ["pipe", "pipe", "inherit"],
  });
  children.push(holder);
  await Promise.race([once(holder.stdout, "data"), once(holder, "exit")]);
  equal(holder.exitCode, null, `the exit code of ${script}`);
  return holder;
}

function serve(holder, root, environment, children) {
  const inside = [
    "-t",
    holder.pid,
    "--net",
    "--mount",
    "chroot",
    `--userspec=${USER_ID}:${USER_ID}`,
    root,
    "/sentinel",
  ];
  const env = { PATH: process.env.PATH, ...IMAGE_ENVIRONMENT, ...environment };
  const broker = spawn("nsenter", [...inside, "serve"], { env });
  children.push(broker);
  let output = "";
  for (const stream of [broker.stdout, broker.stderr]) stream.on("data", (chunk) => output += chunk);
  const exited = once(broker, "exit");
  return {
    /** Runs a `sentinel` command in the container, retrying until it exits with 0. Resolves to its output. */
    async runUntilSuccess(...args) {
      let outcome;
      const isDone = async () => {
        equal(broker.exitCode, null, `the exit code (${output})`);
        if (outcome !== undefined) await pause(RETRY_MS);
        outcome = await promisify(execFile)("nsenter", [...inside, ...args], { env, timeout: WAIT_MS_MAX }).catch((
          error,
        ) => error);
        return !(outcome instanceof Error);
      };
      await until(isDone, () => `${outcome}${outcome.stdout}\n${output}`, WAIT_MS_MAX);
      return outcome.stdout;
    },
    /** Stops the container, which must exit with 0. Its address is unreachable afterwards. */
    async stop() {
      broker.kill("SIGTERM");
      equal(await exited, [0, null], `the exit code and signal (${output})`);
      holder.kill();
    },
  };
}

/**
 * Calls `work` with a function that starts a container from `{ name, environment, secretPath?, tlsPath? }`. A container that
 * reuses a name gets the same volume and a new address. Throws `CannotRun` if the host does not allow network
 * namespaces.
 */
export async function withContainers(cache, work) {
  install("unshare", ["--net", "--mount", "sh", "-c", "ip link add hub type bridge && ip link add type veth"]);
  const root = createRoot(cache);
  const secret = execFileSync(BINARY, ["secret"]);
  const volumes = mkdtempSync(join(tmpdir(), "sentinel-volumes-"));
  const addresses = new Map([["localhost", "127.0.0.1"]]);
  const children = [];
  try {
    const hub = await openNamespaces(["ip link add hub up type bridge"], root, children);
    await work(async ({ name, environment, secretPath, tlsPath }) => {
      const number = children.length;
      const volume = join(volumes, name);
      mkdirSync(volume, { recursive: true });
      chownSync(volume, USER_ID, USER_ID);
      if (secretPath !== undefined) {
        mkdirSync(join(root, dirname(secretPath)), { recursive: true });
        // Write the secret only once, because other containers may be reading it.
        if (number === 1) writeFileSync(join(root, secretPath), secret);
      }
      if (tlsPath !== undefined && number === 1) issueCertificate(join(volumes, "tls"), join(root, tlsPath));
      addresses.set(name, `10.0.0.${number}`);
      writeFileSync(join(root, "etc/hosts"), [...addresses].map(([host, address]) => `${address} ${host}\n`).join(""));
      const commands = [
        `mount --bind /proc proc && mount --bind /dev dev && mount --bind '${volume}' data`,
        `ip link add eth0 type veth peer name port${number} netns ${hub.pid}`,
        `nsenter -t ${hub.pid} --net ip link set port${number} master hub up`,
        `ip address add ${addresses.get(name)}/24 dev eth0 && ip link set eth0 up && ip link set lo up`,
      ];
      return serve(await openNamespaces(commands, root, children), root, environment, children);
    });
  } finally {
    for (const child of children) child.kill("SIGKILL");
    rmSync(volumes, { recursive: true, maxRetries: 5 });
  }
}
