/**
 * Runs Kafka's TransactionalMessageCopier, Kafka Streams and Flink on three nodes, and kills the nodes and the
 * applications with SIGKILL. Each application's output must be exactly-once. A round has five kills: a node while all
 * applications are committing, then the applications, and another node while they recover. Selected by name, the drill
 * runs 20 rounds.
 */
import { setTimeout as pause } from "node:timers/promises";
import { type Client, createClient } from "../../adapters/web/client.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { equal, until } from "../clients/checks.mjs";
import { ClusterProcesses, type NodeProcess } from "../processes/cluster_processes.ts";
import { check, IS_NAMED, runChecks } from "./counted_checks.mjs";
import {
  type Application,
  createCopier,
  createFlinkJob,
  createStreamsSmokeTest,
  installApplications,
  WAIT_MS_MAX,
} from "./exactly_once/applications.ts";
import type { JavaProcess } from "./exactly_once/java_process.ts";
import { cacheDirectory } from "./suite.mjs";

const ROUNDS = IS_NAMED ? 20 : 1;
const FEED_EVERY_MS = 200;
/** The second node of a round is killed at a random time up to this long after the applications were restarted. */
const RECOVERY_MS = 6_000;

/** Keeps an application running and supplied with input, and counts its committed output over HTTP. */
class Supervisor implements AsyncDisposable {
  committed = 0;
  readonly application: Application;
  #process: JavaProcess;
  #isFeeding = true;
  readonly #feeding: Promise<void>;
  readonly #counting: Promise<void>;
  readonly #stop = new AbortController();

  constructor(application: Application, client: Client) {
    this.application = application;
    this.#process = application.start();
    this.#feeding = this.#feed();
    this.#counting = this.#count(client);
  }

  async #feed(): Promise<void> {
    for (; this.#isFeeding; await pause(FEED_EVERY_MS)) await this.application.feed(this.committed);
  }

  async #count(client: Client): Promise<void> {
    const { signal } = this.#stop;
    try {
      for await (const _ of client.consume(this.application.output, { signal })) this.committed += 1;
    } catch (thrown) {
      if (!signal.aborted) throw thrown;
    }
  }

  /** Kills the application and starts it again. Throws if it had failed by itself. */
  async restart(): Promise<void> {
    await this.#process.kill();
    const { errors, exited } = this.#process;
    const code = await exited;
    if (code !== null && code !== 0) throw new Error(`${this.application.name} exited with ${code}:\n${errors}`);
    this.#process = this.application.start();
  }

  /** Waits until the application has committed `count` records, and restarts it if it exits before. */
  async untilCommitted(count: number): Promise<void> {
    const isReached = async (): Promise<boolean> => {
      if (this.committed < count && this.#process.hasExited) await this.restart();
      return this.committed >= count;
    };
    const { name } = this.application;
    const state = () => `${name} has committed ${this.committed} of ${count} records\n${this.#process.errors}`;
    await until(isReached, state, WAIT_MS_MAX);
  }

  async endInput(): Promise<void> {
    this.#isFeeding = false;
    await this.#feeding;
    await this.application.finish();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isFeeding = false;
    this.#stop.abort();
    await Promise.all([this.#process.kill(), this.#feeding, this.#counting]);
  }
}

async function whileKilled(node: NodeProcess, work: () => Promise<unknown>): Promise<void> {
  await node.process.kill();
  await work();
  await node.start(["--http-port", new URL(node.process.http).port]);
}

/**
 * Waits until each application is processing. Records that appear in the first second may belong to a transaction that
 * was committed before the last kill.
 */
async function untilAllCommit(supervisors: readonly Supervisor[]): Promise<void> {
  await pause(1_000);
  await Promise.all(supervisors.map((each) => each.untilCommitted(each.committed + 1)));
}

await runChecks(async () => {
  const classPaths = installApplications(cacheDirectory());
  const startMs = performance.now();
  await using folder = await createTemporaryDirectory();
  const args = ["--group-initial-rebalance-delay-ms", "0"];
  await using cluster = await ClusterProcesses.start({ kinds: ["bun", "deno", "bun"], dataPath: folder.path, args });
  const client = createClient(cluster.nodes.map(({ process }) => process.http).join(), { retryForMs: WAIT_MS_MAX });
  const drill = { client, servers: cluster.addresses.join(), folder: folder.path, classPaths };
  await using copier = new Supervisor(await createCopier(drill), client);
  await using streams = new Supervisor(await createStreamsSmokeTest(drill), client);
  await using flink = new Supervisor(await createFlinkJob(drill), client);
  const supervisors = [copier, streams, flink];
  let kills = 0;
  const nextNode = (): NodeProcess => cluster.nodes[kills++ % cluster.nodes.length]!;
  const report = (): void => {
    const counts = supervisors.map(({ application, committed }) => `${application.name} ${committed}`).join(", ");
    console.log(
      `        ${((performance.now() - startMs) / 1_000).toFixed(0)} s: ${kills} kills; committed: ${counts}`,
    );
  };

  for (let round = 1; round <= ROUNDS; round++) {
    await untilAllCommit(supervisors);
    report();
    await whileKilled(nextNode(), () => untilAllCommit(supervisors));
    if (round === ROUNDS) await Promise.all(supervisors.map((each) => each.endInput()));
    await Promise.all(supervisors.map((each) => each.restart()));
    kills += supervisors.length;
    await pause(Math.random() * RECOVERY_MS);
    await whileKilled(nextNode(), () => pause(1_000));
  }

  await Promise.all(supervisors.map((each) =>
    check(each.application.guarantee, async () => {
      await each.untilCommitted(each.application.inputs);
      await each.application.verify();
      equal(each.committed, each.application.inputs, "the number of records read over HTTP");
    })
  ));
  report();
});
