/**
 * Verifies that librdkafka, Java and franz-go producers keep working during a rolling restart. When run by name, the
 * suite also injects leader failures, with `request.timeout.ms=1000`. Prints how long each producer went without a
 * response.
 */
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../../tools/paths.mjs";
import type { ProducerCommand } from "../faults/cluster/producer_program.ts";
import { type ClusterFaultOptions, runClusterFaults } from "../faults/cluster/cluster_faults.ts";
import { FREEZE, KILL, NETWORK_PARTITIONS, RESTART, STOP } from "../faults/cluster/node_faults.ts";
import { check, IS_NAMED, runChecks } from "./counted_checks.mjs";
import { buildGoProgram } from "./go_program.mjs";
import { compileJava, JAVA_FLAGS, kafkaClassPath } from "./kafka_libraries.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { cacheDirectory } from "./suite.mjs";

const PROGRAMS = join(ROOT, "test/interop/programs");
const RESTARTS = 6;

function prepare(cache: string): readonly ProducerCommand[] {
  const classPath = compileJava(cache, kafkaClassPath(cache), join(PROGRAMS, "KafkaClientsProducer.java"));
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
      args: [...JAVA_FLAGS, "-cp", classPath, "KafkaClientsProducer"],
    },
    {
      name: "franz-go",
      command: buildGoProgram(cache, "franz_go_producer", "github.com/twmb/franz-go").program,
      args: [],
    },
  ];
}

function injectFaults(what: string, cycles: number, options: ClusterFaultOptions): Promise<void> {
  return check(what, async () => {
    const figures = await runClusterFaults({ kind: "bun", cycles, seed: 1, onProgress: () => {} }, options);
    for (const [figure, value] of Object.entries(figures)) console.log(`${String(value).padStart(14)} ${figure}`);
  });
}

await runChecks(async () => {
  const all = prepare(cacheDirectory());
  await injectFaults("rolling restart", RESTARTS, { faults: [RESTART], programs: all });
  if (!IS_NAMED) return;
  const programs = all.filter(({ name }) => name !== "franz-go")
    .map((program) => ({ ...program, env: { ...process.env, ...program.env, REQUEST_TIMEOUT_MS: "1000" } }));
  await injectFaults("leaders are killed or stopped", 20, { faults: [KILL, STOP], programs });
  await injectFaults("leaders are frozen or partitioned", 16, {
    faults: [FREEZE, ...NETWORK_PARTITIONS],
    network: "proxies",
    programs,
  });
});
