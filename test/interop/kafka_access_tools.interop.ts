/**
 * Verifies that `kafka-acls`, and `kafka-configs` for quotas, give the same output for the same sequence of commands
 * against Apache Kafka and Sentinel. Kafka treats the anonymous user as a super user; against Sentinel, the tools
 * authenticate as the admin.
 *
 *   npm run test:interop -- kafka_access_tools
 */
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { startKafkaForTest } from "../../bench/peers/kafka.ts";
import { KafkaUnavailable } from "../../bench/peers/kafka_libraries.mjs";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { commandLine, startBroker } from "../clients/broker_process.mjs";
import { kafkaClassPath } from "./kafka_libraries.mjs";
import { CannotRun } from "./suite.mjs";
import { compileToolRunner, ToolRunner } from "./tool_runner.mjs";

const AUTHORIZER = {
  "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
  "super.users": "User:ANONYMOUS",
};

/** Arguments that follow `kafka-acls --bootstrap-server …`. */
const ACL_COMMANDS: readonly string[] = [
  "--list",
  "--add --allow-principal User:app --operation Read --operation Describe --topic orders",
  "--add --allow-principal User:app --operation Read --topic orders",
  "--add --allow-principal User:app --producer --topic events --resource-pattern-type prefixed",
  "--add --allow-principal User:app --consumer --topic events --group report",
  "--add --allow-principal User:app --allow-host 10.0.0.7 --operation Write --topic orders",
  "--add --allow-principal User:* --operation All --topic * --group * --cluster",
  "--add --deny-principal User:eve --deny-host 10.0.0.8 --operation All --topic orders",
  "--add --allow-principal User:app --operation Write --transactional-id payments",
  "--add --allow-principal User:app --operation DescribeTokens --delegation-token x",
  "--add --allow-principal User:app --operation CreateTokens --user-principal User:other",
  "--add --allow-principal app --operation Read --topic orders",
  "--add --allow-principal User:app --operation IdempotentWrite --topic orders",
  "--add --allow-principal User:app --operation Read --topic orders --resource-pattern-type match",
  "--list",
  "--list --topic orders",
  "--list --topic events-eu --resource-pattern-type match",
  "--list --topic events --resource-pattern-type prefixed",
  "--list --topic orders --resource-pattern-type any",
  "--list --principal User:eve",
  "--list --principal User:app --principal User:eve --topic orders",
  "--list --group report",
  "--list --cluster",
  "--remove --force --allow-principal User:app --operation Read --topic orders",
  "--remove --force --allow-principal User:nobody --operation Read --topic orders",
  "--remove --force --topic events --resource-pattern-type prefixed",
  "--remove --force --topic orders --resource-pattern-type match",
  "--remove --force --cluster",
  "--list",
];

const CONFIGS = "kafka.admin.ConfigCommand";

/** Arguments that follow `kafka-configs --bootstrap-server …`. */
const QUOTA_COMMANDS: readonly string[] = [
  "--describe --entity-type users",
  "--alter --entity-type users --entity-name app --add-config producer_byte_rate=1000000,consumer_byte_rate=2000000",
  "--alter --entity-type users --entity-name app --entity-type clients --entity-name a --add-config producer_byte_rate=5",
  "--alter --entity-type users --entity-default --add-config consumer_byte_rate=3000000",
  "--alter --entity-type clients --entity-name a --add-config consumer_byte_rate=1024",
  "--alter --entity-type clients --entity-default --add-config consumer_byte_rate=2048",
  "--alter --entity-type clients --entity-name c --add-config request_percentage=12.5",
  "--alter --entity-type clients --entity-name b --add-config request_percentage=0",
  "--alter --entity-type clients --entity-name b --add-config producer_byte_rate=0",
  "--alter --entity-type clients --entity-name b --add-config producer_byte_rate=-1",
  "--alter --entity-type clients --entity-name b --add-config producer_byte_rate=1.5",
  "--alter --entity-type clients --entity-name b --add-config producer_byte_rate=x",
  "--alter --entity-type clients --entity-name b --add-config nonsense=1",
  "--describe --entity-type users",
  "--describe --entity-type users --entity-name app",
  "--describe --entity-type users --entity-default",
  "--describe --entity-type clients",
  "--describe --entity-type clients --entity-default",
  "--describe --entity-type users --entity-type clients",
  "--describe --entity-type users --entity-name app --entity-type clients --entity-name a",
  "--alter --entity-type users --entity-name app --delete-config producer_byte_rate",
  "--alter --entity-type users --entity-name app --delete-config producer_byte_rate",
  "--alter --entity-type clients --entity-default --delete-config consumer_byte_rate",
  "--describe --entity-type users",
  "--describe --entity-type clients",
];

interface Side {
  readonly at: readonly string[];
}

/** Normalizes a tool's result. Lines are sorted, because both brokers store ACLs in sets. */
function normalize({ code, out, errors }: { code: number; out: string; errors: string }): string {
  const lines = out.split("\n").map((line) => line.trim()).filter((line) => line !== "").sort();
  const error = /(?:Exception|Error): (.*)/.exec(errors)?.[1] ?? "";
  return [`exit code ${code}`, ...lines, ...(error === "" ? [] : [`error: ${error}`])].join("\n");
}

async function compare(runner: ToolRunner, kafka: Side, ours: Side): Promise<number> {
  let failed = 0;
  const commands = [
    ...ACL_COMMANDS.map((command) => ["AclCommand", command] as const),
    ...QUOTA_COMMANDS.map((command) => [CONFIGS, command] as const),
  ];
  for (const [tool, command] of commands) {
    const args = command.split(" ");
    const results: string[] = [];
    for (const { at } of [kafka, ours]) results.push(normalize(await runner.execute(tool, [...at, ...args])));
    if (results[0] === results[1]) continue;
    failed += 1;
    console.log(`FAILED  ${tool} ${command}\n--- Kafka\n${results[0]}\n--- ours\n${results[1]}`);
  }
  console.log(`${commands.length - failed} passed, ${failed} failed`);
  return failed === 0 ? 0 : 1;
}

/** Writes a secret file, and the client config with which Kafka's tools authenticate as the admin. */
function generateSecret(
  directory: string,
  runtime: string,
): { readonly secretFile: string; readonly configFile: string } {
  const [program, ...first] = commandLine(runtime) as [string, ...string[]];
  const sentinel = (...args: string[]): string => {
    const run = spawnSync(program, [...first, ...args], { encoding: "utf8" });
    if (run.status !== 0) throw new Error(`sentinel ${args[0]}: ${run.stderr}`);
    return run.stdout;
  };
  const [secretFile, configFile] = [join(directory, "secret"), join(directory, "client.properties")];
  writeFileSync(secretFile, sentinel("secret"), { mode: 0o600 });
  const password = sentinel("secret", "password", "-secret-file", secretFile).trim();
  const module = "org.apache.kafka.common.security.scram.ScramLoginModule";
  writeFileSync(
    configFile,
    "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n" +
      `sasl.jaas.config=${module} required username="admin" password="${password}";\n`,
  );
  return { secretFile, configFile };
}

async function main(): Promise<number> {
  const cache = process.env["SENTINEL_INTEROP_CACHE"] ?? ".interop";
  const runtime = process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun";
  await using directory = await createTemporaryDirectory();
  try {
    const runner = new ToolRunner(compileToolRunner(cache, kafkaClassPath(cache)));
    await using kafka = await startKafkaForTest(cache, AUTHORIZER);
    const { secretFile, configFile } = generateSecret(directory.path, runtime);
    const broker = await startBroker(runtime, {
      dataPath: join(directory.path, "data"),
      args: ["--secret-file", secretFile],
    });
    try {
      return await compare(
        runner,
        { at: ["--bootstrap-server", `${kafka.host}:${kafka.port}`] },
        { at: ["--bootstrap-server", broker.address, "--command-config", configFile] },
      );
    } finally {
      runner.stop();
      await broker.stop();
    }
  } catch (thrown) {
    if (!(thrown instanceof KafkaUnavailable || thrown instanceof CannotRun)) throw thrown;
    console.log(`cannot run: ${thrown.message}`);
    return 0;
  }
}

process.exit(await main());
