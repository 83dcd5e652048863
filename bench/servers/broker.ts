/** Runs the broker in the same way as `sentinel serve`, on the given data directory. */
import process from "node:process";
import { startServer } from "../../src/server/server.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { certificatePath } from "../../test/certificates/certificates.ts";
import { currentPlatform } from "../runtime.ts";
import { throttleTopic } from "../slow_disk.ts";
import { entryOptions, serveUntilInputEnds } from "./serve.ts";

interface BrokerEntryOptions {
  readonly dataPath: string;
  /** Enables TLS with the test certificate. */
  readonly isEncrypted?: boolean;
  /** Suppresses warnings, for workloads that expect them. */
  readonly isQuiet?: boolean;
  /** Throttles writes to one topic's files. */
  readonly slow?: { readonly topic: string; readonly bytesPerSecond: number };
  /** The interval at which all but the last `KEPT_RECORDS` records of each partition are deleted. */
  readonly trimEveryMs?: number;
}

/** Exceeds the maximum consumer lag of the `soak` workload. */
const KEPT_RECORDS = 400_000;

const { dataPath, isEncrypted, isQuiet, slow, trimEveryMs } = entryOptions<BrokerEntryOptions>();
const platform = await currentPlatform();
if (slow !== undefined) throttleTopic(platform.disk, slow.topic, slow.bytesPerSecond);
const tls = isEncrypted === true
  ? {
    tlsCert: certificatePath("server.pem"),
    tlsKey: certificatePath("server.key"),
    listeners: new Map([["plain", { host: "127.0.0.1", port: 0 }]]),
    plaintextListener: ["plain"],
  }
  : {};
const server = await startServer(platform, settingsWith({ data: dataPath, port: 0, httpPort: 0, ...tls }), {
  log: (level, message) => {
    if (level === "error" || (level === "warn" && !isQuiet)) process.stderr.write(`${level}: ${message}\n`);
  },
});

async function trim(): Promise<void> {
  for (const name of server.broker.topicNames()) {
    for (const { partition, start, highWatermark } of server.broker.ownPartitions(name)) {
      const before = highWatermark - KEPT_RECORDS;
      if (before > start) await server.broker.deleteRecordsBefore(name, partition, before);
    }
  }
}

let trimming: Promise<void> | null = null;
const timer = trimEveryMs === undefined ? null : setInterval(() => {
  trimming ??= trim().then(() => void (trimming = null));
}, trimEveryMs);

await serveUntilInputEnds(
  { binaryPort: server.binary.port, httpPort: server.http.port, plainPort: server.listeners.get("plain")?.port },
  async () => {
    if (timer !== null) clearInterval(timer);
    await trimming;
    await server.stop(1_000);
  },
);
