/**
 * `kafka-tls`: measures the overhead of TLS in Sentinel and in Apache Kafka 4.3 in the same rounds. Each broker is one
 * process with a plaintext port and a TLS port, and does not wait for fsync. librdkafka produces 1 KB records. Requires
 * Java, Maven and Python. The smoke run executes the `tls` workload instead.
 */
import { writeFile } from "node:fs/promises";
import { certificatePath, certificateText } from "../../test/certificates/certificates.ts";
import type { Measurement } from "../measurement.ts";
import { freePort, startKafka } from "../peers/kafka.ts";
import { CACHE, confluent, installConfluent, touchMemory } from "../peers/load_tools.ts";
import { comparisonOf, measureInterleaved } from "../rounds.ts";
import { cpuTimeMs, startServerProcess } from "../server_process.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";
import { tls } from "./tls.ts";

const NAME = "kafka-tls";
const ROUNDS = 3;
const LOAD = { do: "produce", bytes: 1_000, seconds: 2 };
/** Exceeds the amount that one measurement writes. */
const TOUCHED_BYTES = 1_500_000_000;

interface Peer {
  readonly name: string;
  readonly processId: number;
  readonly port: number;
  readonly tlsPort: number;
  readonly config: Readonly<Record<string, string>>;
}

export const kafkaTls: Workload = {
  name: NAME,
  summary: "produce with and without TLS, in Sentinel and Apache Kafka 4.3; needs Java and Python",
  run: (context) => context.isSmoke ? tls.run(context) : runComparison(context),
};

async function runComparison({ directory }: BenchContext): Promise<Measurement[]> {
  installConfluent();
  const [keystore, tlsPort] = [`${directory}/keystore.pem`, await freePort()];
  await writeFile(keystore, certificateText("server.key") + certificateText("server.pem"));
  await using kafka = await startKafka(CACHE, {
    "listeners": `SSL://127.0.0.1:${tlsPort}`,
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL",
    "ssl.keystore.type": "PEM",
    "ssl.keystore.location": keystore,
    "log.segment.delete.delay.ms": "500",
    "log.initial.task.delay.ms": "500",
  }, directory);
  const broker = await startServerProcess("broker", { dataPath: `${directory}/data`, isEncrypted: true });
  const { binaryPort, plainPort } = broker.addresses;
  const peers: Peer[] = [
    { ...broker, name: "sentinel", port: plainPort!, tlsPort: binaryPort!, config: { durability: "os" } },
    { ...kafka, name: "kafka", tlsPort, config: {} },
  ];
  try {
    const found = await measureInterleaved(
      ROUNDS,
      peers.flatMap((peer) => [() => produce(peer, false), () => produce(peer, true)]),
    );
    return peers.flatMap(({ name }, at) =>
      ([["mb_per_s", "MB/s"], ["cpu_s_per_gb", "s"]] as const).map(([figure, unit]) => {
        const [plain, encrypted] = found.slice(2 * at).map((rounds) => rounds.map((round) => round[figure]));
        const named = { workload: NAME, figure: `${name}_${figure}`, unit, beside: "without TLS" };
        return withBaseline(named, comparisonOf(plain!, encrypted!));
      })
    );
  } finally {
    await broker.stop();
  }
}

let topicCount = 0;

async function produce({ processId, port, tlsPort, config }: Peer, isEncrypted: boolean) {
  const topic = `bench-${++topicCount}`;
  await confluent(port, { do: "create", topic, partitions: 1, config });
  await touchMemory(TOUCHED_BYTES);
  const client = isEncrypted ? { "security.protocol": "ssl", "ssl.ca.location": certificatePath("ca.pem") } : {};
  const beforeMs = await cpuTimeMs(processId);
  const { records, seconds } = await confluent(isEncrypted ? tlsPort : port, { ...LOAD, topic, client });
  const spentMs = await cpuTimeMs(processId) - beforeMs;
  await confluent(port, { do: "delete", topic });
  const megabytes = records! * LOAD.bytes / 1e6;
  return { "mb_per_s": megabytes / seconds!, "cpu_s_per_gb": spentMs / megabytes };
}
