/** Runs BullMQ on a Redis server that syncs every write. Requires `redis-server` on the PATH. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { ROOT } from "../runtime.ts";
import { freePort } from "./kafka.ts";
import { outputOf } from "./load_tools.ts";

const BULLMQ_VERSION = "6.9.0";
const IOREDIS = "ioredis@5";

/** A queue with a running worker, in either system. */
export interface RunningQueue<Data> {
  enqueue(data: Data): Promise<unknown>;
  enqueueMany(list: readonly Data[]): Promise<unknown>;
  /** Resolves when the jobs that have started are acknowledged. */
  stop(): Promise<void>;
}

export interface QueueSystem extends AsyncDisposable {
  readonly name: string;
  open<Data>(queue: string, concurrency: number, handler: (data: Data) => void): Promise<RunningQueue<Data>>;
}

async function installBullMq() {
  const folder = `${ROOT}.bench/bullmq-${BULLMQ_VERSION}`;
  if (!existsSync(`${folder}/node_modules/bullmq`)) {
    await mkdir(folder, { recursive: true });
    await outputOf("npm", [
      "install",
      "--no-audit",
      "--no-fund",
      "--prefix",
      folder,
      `bullmq@${BULLMQ_VERSION}`,
      IOREDIS,
    ]);
  }
  return createRequire(`${folder}/`)("bullmq");
}

export async function startBullMq(directory: string): Promise<QueueSystem> {
  const { Queue, Worker } = await installBullMq();
  const version = /v=(\S+)/.exec(await outputOf("redis-server", ["--version"]))?.[1];
  await mkdir(directory, { recursive: true });
  const connection = { host: "127.0.0.1", port: await freePort() };
  const durability = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""];
  const args = ["--bind", connection.host, "--port", String(connection.port), "--dir", directory, ...durability];
  const redis = spawn("redis-server", args, { stdio: ["ignore", "pipe", "inherit"] });
  const exit = once(redis, "exit");
  await new Promise((resolve, reject) => {
    createInterface({ input: redis.stdout }).on("line", (line) => line.includes("Ready to accept") && resolve(null));
    exit.then(() => reject(new Error("redis-server exited before it was ready")), reject);
  });
  return {
    name: `BullMQ ${BULLMQ_VERSION}, Redis ${version} with appendfsync always`,
    async open<Data>(name: string, concurrency: number, handler: (data: Data) => void) {
      // By default, BullMQ keeps completed jobs in memory, which costs it extra work.
      const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } });
      const worker = new Worker(name, async (job: { data: Data }) => handler(job.data), { connection, concurrency });
      await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
      return {
        enqueue: (data: Data) => queue.add("job", data),
        enqueueMany: (list: readonly Data[]) => queue.addBulk(list.map((data) => ({ name: "job", data }))),
        stop: () => worker.close().then(() => queue.close()),
      };
    },
    async [Symbol.asyncDispose]() {
      redis.kill("SIGKILL");
      await exit;
    },
  };
}
