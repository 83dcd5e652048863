/**
 * `kafka-tls`: what encryption costs this broker, and what it costs Apache Kafka 4.3, in the same rounds. Each is one process
 * with two ports and does not sync; librdkafka sends records of 1 KB. Needs Java, Maven and Python; the smoke size is that of `tls`.
 */
import { writeFile } from "node:fs/promises";
import { certificatePath, certificateText } from "../../test/certificates/certificates.ts";
import type { Figure } from "../measurement.ts";
import { freePort, startKafka } from "../peers/kafka.ts";
import { CACHE, confluent, installConfluent, touchMemory } from "../peers/load_tools.ts";
import { comparisonOf, measureInTurn } from "../rounds.ts";
import { processorMs, startServerProcess } from "../server_process.ts";
import { type BenchContext, besideFigure, type Workload } from "../workload.ts";
import { tls } from "./tls.ts";

const NAME = "kafka-tls";
const ROUNDS = 3;
const LOAD = { do: "produce", bytes: 1_000, seconds: 2 };
/** More than one measurement writes. */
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
  summary: "produce over TLS beside plain, here and in Apache Kafka 4.3; needs Java and Python; smoke: as tls",
  run: (context) => context.isSmoke ? tls.run(context) : runBeside(context),
};

async function runBeside({ directory }: BenchContext): Promise<Figure[]> {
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
    const found = await measureInTurn(
      ROUNDS,
      peers.flatMap((peer) => [() => produce(peer, false), () => produce(peer, true)]),
    );
    return peers.flatMap(({ name }, at) =>
      ([["mb_per_s", "MB/s"], ["cpu_s_per_gb", "s"]] as const).map(([figure, unit]) => {
        const [plain, encrypted] = found.slice(2 * at).map((rounds) => rounds.map((round) => round[figure]));
        const named = { workload: NAME, figure: `${name}_${figure}`, unit, beside: "without TLS" };
        return besideFigure(named, comparisonOf(plain!, encrypted!));
      })
    );
  } finally {
    await broker.stop();
  }
}

let topicsMade = 0;

async function produce({ processId, port, tlsPort, config }: Peer, isEncrypted: boolean) {
  const topic = `bench-${++topicsMade}`;
  await confluent(port, { do: "create", topic, partitions: 1, config });
  await touchMemory(TOUCHED_BYTES);
  const client = isEncrypted ? { "security.protocol": "ssl", "ssl.ca.location": certificatePath("ca.pem") } : {};
  const beforeMs = await processorMs(processId);
  const { records, seconds } = await confluent(isEncrypted ? tlsPort : port, { ...LOAD, topic, client });
  const spentMs = await processorMs(processId) - beforeMs;
  await confluent(port, { do: "delete", topic });
  const megabytes = records! * LOAD.bytes / 1e6;
  return { "mb_per_s": megabytes / seconds!, "cpu_s_per_gb": spentMs / megabytes };
}
