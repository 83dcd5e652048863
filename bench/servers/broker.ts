/** The broker, as `sentinel serve` starts it, over a fresh data directory. */
import process from "node:process";
import { startServer } from "../../src/server/server.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { certificatePath } from "../../test/certificates/certificates.ts";
import { currentPlatform } from "../runtime.ts";
import { slowDown } from "../slow_disk.ts";
import { entryOptions, serveUntilInputEnds } from "./serve.ts";

interface BrokerEntryOptions {
  readonly dataPath: string;
  /** Speak TLS, with the certificate of the tests. */
  readonly isEncrypted?: boolean;
  /** Warnings are expected. */
  readonly isQuiet?: boolean;
  /** A topic whose files take only so much. */
  readonly slow?: { readonly topic: string; readonly bytesPerSecond: number };
  /** Delete this often what lies more than `KEPT_RECORDS` before the end of every partition. */
  readonly trimEveryMs?: number;
}

/** More than a soak's consumer may be behind. */
const KEPT_RECORDS = 400_000;

const { dataPath, isEncrypted, isQuiet, slow, trimEveryMs } = entryOptions<BrokerEntryOptions>();
const platform = await currentPlatform();
if (slow !== undefined) slowDown(platform.disk, slow.topic, slow.bytesPerSecond);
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
