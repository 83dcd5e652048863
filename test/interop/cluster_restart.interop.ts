/**
 * Producers of librdkafka, Java and franz-go go on while the nodes of a cluster are restarted in turn. By name also while
 * leaders fail, with `request.timeout.ms=1000`. It prints how long each got no answer.
 */
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../../tools/paths.mjs";
import type { ProducerCommand } from "../faults/cluster/producer_program.ts";
import { type ClusterFaultOptions, strikeClusters } from "../faults/cluster/cluster_faults.ts";
import { CUTS, FREEZE, KILL, RESTART, STOP } from "../faults/cluster/node_faults.ts";
import { check, IS_NAMED, runChecks } from "./counted_checks.mjs";
import { buildGoProgram } from "./go_program.mjs";
import { JAVA_FLAGS, kafkaClassPath } from "./kafka_libraries.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { cacheDirectory, install } from "./suite.mjs";

const PROGRAMS = join(ROOT, "test/interop/programs");
const RESTARTS = 6;

function prepare(cache: string): readonly ProducerCommand[] {
  const classPath = kafkaClassPath(cache);
  const classes = join(cache, "classes");
  install("javac", ["-cp", classPath, "-d", classes, join(PROGRAMS, "KafkaClientsProducer.java")]);
  return [
    {
      name: "librdkafka",
      command: "python3",
      args: [join(PROGRAMS, "confluent_kafka_producer.py")],
      env: pythonEnvironment(cache, "confluent-kafka==2.16.1"),
    },
    {
      name: "Java",
      command: "java",
      args: [...JAVA_FLAGS, "-cp", `${classes}:${classPath}`, "KafkaClientsProducer"],
    },
    {
      name: "franz-go",
      command: buildGoProgram(cache, "franz_go_producer", "github.com/twmb/franz-go").program,
      args: [],
    },
  ];
}

function strike(what: string, cycles: number, options: ClusterFaultOptions): Promise<void> {
  return check(what, async () => {
    const figures = await strikeClusters({ kind: "bun", cycles, seed: 1, onProgress: () => {} }, options);
    for (const [figure, value] of Object.entries(figures)) console.log(`${String(value).padStart(14)} ${figure}`);
  });
}

await runChecks(async () => {
  const all = prepare(cacheDirectory());
  await strike("nodes are restarted in turn", RESTARTS, { faults: [RESTART], programs: all });
  if (!IS_NAMED) return;
  const programs = all.filter(({ name }) => name !== "franz-go")
    .map((program) => ({ ...program, env: { ...process.env, ...program.env, REQUEST_TIMEOUT_MS: "1000" } }));
  await strike("leaders end", 20, { faults: [KILL, STOP], programs });
  await strike("leaders fall silent", 16, { faults: [FREEZE, ...CUTS], network: "proxies", programs });
});
