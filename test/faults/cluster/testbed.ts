/** A cluster of real processes with the infrastructure for fault injection, and a topic with running clients. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { adminPasswords } from "../../../src/sasl/secret_file.ts";
import { readSecretFile } from "../../../src/server/read_secret_file.ts";
import { ROOT } from "../../../tools/paths.mjs";
import { currentPlatform } from "../../adapters/current.ts";
import { createTemporaryDirectory } from "../../adapters/temporary_directory.ts";
import { ClusterProcesses } from "../../processes/cluster_processes.ts";
import { type PeerProxies, TCP_TABLE } from "../../processes/peer_proxies.ts";
import { type ProgramKind, sentinel } from "../../processes/sentinel_command.ts";
import type { SeededRandom } from "../../seeded_random.ts";
import { runTool } from "../external_command.ts";
import { CannotRun } from "../fault.ts";
import { mountSmallDisk, type SmallDisk } from "../small_disk.ts";
import { createNamespaces, linksBetween } from "./network_namespaces.ts";
import { RecordedTopic } from "./recorded_topic.ts";

export const TOPIC = "orders";
export const PARTITIONS = 3;
const DISK_MEBIBYTES = 128;

export interface TestbedOptions {
  /** Default: 3. With 1, the broker runs standalone. */
  readonly nodes?: number;
  /** Runs one node on a different runtime. */
  readonly isMixed?: boolean;
  /**
   * How the nodes are connected. In namespaces they use a cluster secret and TLS, and require clients to authenticate.
   */
  readonly network?: "proxies" | "machines";
  /** Gives each node its own ext4 file system. */
  readonly hasDisks?: boolean;
  /** Starts the nodes with the code of the previous commit, or of `SENTINEL_UPGRADE_FROM`. */
  readonly startsOnOldVersion?: boolean;
  /** Extra flags for every node. */
  readonly flags?: readonly string[];
}

export interface Testbed {
  readonly kind: ProgramKind;
  readonly cluster: ClusterProcesses;
  readonly topic: RecordedTopic;
  /** Controls the links between nodes, by node index. */
  readonly links: Pick<PeerProxies, "cut" | "heal">;
  readonly disks: readonly SmallDisk[];
  readonly random: SeededRandom;
}

/** Starts the cluster and creates the topic with a replica on every node. Disposing `cleanup` tears everything down. */
export async function openTestbed(
  { nodes: count = 3, isMixed = false, network, hasDisks = false, startsOnOldVersion = false, flags = [] }:
    TestbedOptions,
  kind: ProgramKind,
  random: SeededRandom,
  cleanup: AsyncDisposableStack,
): Promise<Testbed> {
  const canPartition = network === "proxies";
  if (canPartition && !existsSync(TCP_TABLE)) throw new CannotRun(`${TCP_TABLE} does not exist`);
  const { path } = cleanup.use(await createTemporaryDirectory());
  const other = kind === "deno" ? "bun" : "deno";
  const kinds = Array.from({ length: count }, (_, at): ProgramKind => isMixed && at === count - 1 ? other : kind);
  const disks: SmallDisk[] = [];
  while (hasDisks && disks.length < count) disks.push(cleanup.use(await mountSmallDisk("ext4", DISK_MEBIBYTES)));
  const hosts = network === "machines" ? createNamespaces(count, cleanup) : [];
  const secretFile = join(path, "secret");
  const args = network === "machines" ? ["--secret-file", secretFile] : [];
  if (network === "machines") await writeFile(secretFile, await command("secret"), { mode: 0o600 });
  const old = startsOnOldVersion
    ? { root: await checkOut(join(path, "old")), kind: kind === "binary" ? "bun" : kind }
    : {};
  const nodes = kinds.map((_, at) => ({
    ...hosts[at],
    ...old,
    ...(hasDisks ? { dataPath: disks[at]!.dataPath } : {}),
    ...(count === 1 ? { cluster: null } : {}),
  }));
  const cluster = cleanup.use(
    await ClusterProcesses.start({ kinds, dataPath: path, canPartition, args: [...args, ...flags], nodes }),
  );
  const first = ["-broker", cluster.addresses[0]!, ...args];
  const created = await sentinel([
    ...`topics create ${TOPIC} -partitions ${PARTITIONS} -replicas ${count}`.split(" "),
    ...first,
  ]);
  // On a loaded host the command can time out before the partitions have leaders. The clients wait for leaders anyway.
  assert.ok(created.code === 0 || created.errors.includes("timed_out"), created.errors);
  const secrets = network !== "machines" ? {} : {
    password: (await readSecretFile(currentPlatform().files, secretFile, adminPasswords))[0]!,
    token: (await command(`tokens create -write ${TOPIC} -days 1`, first)).trim(),
  };
  const topic = cleanup.use(new RecordedTopic(TOPIC, PARTITIONS, cluster, random, secrets));
  return { kind, cluster, topic, links: canPartition ? cluster.proxies : linksBetween(hosts), disks, random };
}

/** Runs `sentinel` with the given arguments, asserts that it succeeds, and returns its standard output. */
export async function command(line: string, more: readonly string[] = []): Promise<string> {
  const { code, out, errors } = await sentinel([...line.split(" "), ...more]);
  assert.equal(code, 0, `sentinel ${line}: ${out}${errors}`);
  return out;
}

async function checkOut(root: string): Promise<string> {
  await mkdir(root);
  runTool("git", ["-C", ROOT, "archive", "-o", `${root}.tar`, process.env["SENTINEL_UPGRADE_FROM"] ?? "HEAD^"]);
  runTool("tar", ["-xf", `${root}.tar`, "-C", root]);
  await symlink(join(ROOT, "node_modules"), join(root, "node_modules"));
  return root;
}
