/** A cluster of processes with all that faults need around it, and a topic whose clients are at work. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { adminPasswords } from "../../../src/sasl/secret_file.ts";
import { readSecretFile } from "../../../src/server/read_secret_file.ts";
import { ROOT } from "../../../tools/paths.mjs";
import { currentPlatform } from "../../adapters/current.ts";
import { makeTemporaryDirectory } from "../../adapters/temporary_directory.ts";
import { ClusterProcesses } from "../../processes/cluster_processes.ts";
import { type PeerProxies, TCP_TABLE } from "../../processes/peer_proxies.ts";
import { type ProgramKind, sentinel } from "../../processes/sentinel_command.ts";
import type { SeededRandom } from "../../seeded_random.ts";
import { runTool } from "../external_command.ts";
import { CannotRun } from "../fault.ts";
import { mountSmallDisk, type SmallDisk } from "../small_disk.ts";
import { makeMachines, waysOf } from "./network_namespaces.ts";
import { RecordedTopic } from "./recorded_topic.ts";

export const TOPIC = "orders";
export const PARTITIONS = 3;
const DISK_MEBIBYTES = 128;

export interface StageOptions {
  /** Default: three. One is a broker that stands alone. */
  readonly nodes?: number;
  /** One node runs under another runtime. */
  readonly isMixed?: boolean;
  /** What is between the nodes. Machines know each other by a secret, over TLS, and ask their clients. */
  readonly network?: "proxies" | "machines";
  /** Each node has an ext4 of its own. */
  readonly hasDisks?: boolean;
  /** The nodes begin with the program of the commit before, or of `SENTINEL_UPGRADE_FROM`. */
  readonly isOld?: boolean;
}

export interface Stage {
  readonly kind: ProgramKind;
  readonly cluster: ClusterProcesses;
  readonly topic: RecordedTopic;
  /** By the nodes' places. */
  readonly ways: Pick<PeerProxies, "cut" | "heal">;
  readonly disks: readonly SmallDisk[];
  readonly random: SeededRandom;
}

/** All of it ends when `ending` is disposed. The topic has a replica on each node. */
export async function openStage(
  { nodes: count = 3, isMixed = false, network, hasDisks = false, isOld = false }: StageOptions,
  kind: ProgramKind,
  random: SeededRandom,
  ending: AsyncDisposableStack,
): Promise<Stage> {
  const canPartition = network === "proxies";
  if (canPartition && !existsSync(TCP_TABLE)) throw new CannotRun(`there is no ${TCP_TABLE}`);
  const { path } = ending.use(await makeTemporaryDirectory());
  const other = kind === "deno" ? "bun" : "deno";
  const kinds = Array.from({ length: count }, (_, at): ProgramKind => isMixed && at === count - 1 ? other : kind);
  const disks: SmallDisk[] = [];
  while (hasDisks && disks.length < count) disks.push(ending.use(await mountSmallDisk("ext4", DISK_MEBIBYTES)));
  const machines = network === "machines" ? makeMachines(count, ending) : [];
  const secretFile = join(path, "secret");
  const args = network === "machines" ? ["--secret-file", secretFile] : [];
  if (network === "machines") await writeFile(secretFile, await command("secret"), { mode: 0o600 });
  const old = isOld ? { root: await checkOut(join(path, "old")), kind: kind === "binary" ? "bun" : kind } : {};
  const nodes = kinds.map((_, at) => ({
    ...machines[at],
    ...old,
    ...(hasDisks ? { dataPath: disks[at]!.dataPath } : {}),
    ...(count === 1 ? { cluster: null } : {}),
  }));
  const cluster = ending.use(await ClusterProcesses.start({ kinds, dataPath: path, canPartition, args, nodes }));
  const first = ["-broker", cluster.addresses[0]!, ...args];
  const made = await sentinel([
    ...`topics create ${TOPIC} -partitions ${PARTITIONS} -replicas ${count}`.split(" "),
    ...first,
  ]);
  // A busy machine needs longer than the command waits. The clients wait for leaders.
  assert.ok(made.code === 0 || made.errors.includes("timed_out"), made.errors);
  const secrets = network !== "machines" ? {} : {
    password: (await readSecretFile(currentPlatform().files, secretFile, adminPasswords))[0]!,
    token: (await command(`tokens create -write ${TOPIC} -days 1`, first)).trim(),
  };
  const topic = ending.use(new RecordedTopic(TOPIC, PARTITIONS, cluster, random, secrets));
  return { kind, cluster, topic, ways: canPartition ? cluster.proxies : waysOf(machines), disks, random };
}

/** What an operator types after `sentinel`; it must go well. Returns what it prints. */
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
