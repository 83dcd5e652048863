import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import {
  choice,
  describeFlags,
  flag,
  integer,
  nameOf,
  readArguments,
  resolveFlags,
  text,
  textList,
  trueOrFalse,
  variableOf,
} from "../../src/cli/flags.ts";

const schema = z.object({
  topic: flag(text().default(""), { valueName: "TOPIC", help: "the topic" }),
  httpPort: flag(integer(0, 65_535).default(8080), { valueName: "PORT", help: "the HTTP port" }),
  partition: flag(integer(-1, 10).optional(), { valueName: "N", help: "the partition" }),
  fromBeginning: flag(trueOrFalse().default(false), { help: "from the start" }),
  header: flag(textList(), { valueName: "K=V", isList: true, help: "a header" }),
  acks: flag(choice(["all", "none"]).default("all"), { valueName: "WHO", help: "all or none" }),
  data: flag(text().optional(), { valueName: "DIR", environment: "SENTINEL_DEMO_DATA_DIR", help: "a directory" }),
});

function settle(
  args: readonly string[],
  environment: Readonly<Record<string, string>> = {},
  config: Readonly<Record<string, unknown>> = {},
) {
  const given = readArguments(schema, args);
  if (given.kind !== "given") return given;
  return resolveFlags(schema, given, { environment: new Map(Object.entries(environment)), config });
}

function values(...given: Parameters<typeof settle>): Record<string, unknown> {
  const result = settle(...given);
  equal(result.kind, "values", JSON.stringify(result));
  return (result as { values: Record<string, unknown> }).values;
}

function errorOf(...given: Parameters<typeof settle>): string {
  const result = settle(...given);
  equal(result.kind, "error", JSON.stringify(result));
  return (result as { message: string }).message;
}

test("readArguments() accepts one or two dashes, and a value after = or a space", () => {
  for (const args of [["-topic", "t"], ["--topic", "t"], ["-topic=t"], ["--topic=t"]]) {
    equal(values(args)["topic"], "t");
  }
  for (const args of [["-http-port", "1"], ["--http-port=1"]]) equal(values(args)["httpPort"], 1);
  for (const args of [["-from-beginning"], ["--from-beginning"], ["-from-beginning=true"]]) {
    equal(values(args)["fromBeginning"], true);
  }
  equal(values(["-from-beginning=false"])["fromBeginning"], false);
});

test("readArguments() accepts a value that starts with a dash, is empty, or contains =", () => {
  equal(values(["-partition", "-1"])["partition"], -1);
  equal(values(["-topic", "--x"])["topic"], "--x");
  equal(values(["-topic="])["topic"], "");
  equal(values(["-topic", ""])["topic"], "");
  equal(values(["-topic=a=b\nc"])["topic"], "a=b\nc");
});

test("readArguments() collects positionals, including everything after --", () => {
  const given = readArguments(schema, ["create", "-topic", "t", "name", "-", "--", "-topic", "x"]);
  deepEqual(given.kind === "given" && given.positionals, ["create", "name", "-", "-topic", "x"]);
});

test("readArguments() uses the last value of a repeated flag and collects all values of a list flag", () => {
  equal(values(["-topic", "a", "-topic", "b"])["topic"], "b");
  deepEqual(values(["-header", "a=1", "--header=b=2"])["header"], ["a=1", "b=2"]);
  deepEqual(values([])["header"], []);
});

test("readArguments() rejects unknown flags and missing values", () => {
  for (const name of ["x", "httpPort", "Topic", "tls_cert", "__proto__", "constructor", ""]) {
    equal(errorOf([`--${name}=1`]), `unknown flag --${name}`);
  }
  equal(errorOf(["-topic"]), "--topic requires a value");
});

test("readArguments() recognizes every spelling of help", () => {
  for (const word of ["-h", "--h", "-help", "--help"]) equal(readArguments(schema, ["-topic", "t", word]).kind, "help");
});

test("resolveFlags() prefers flag over environment over configuration file over default", () => {
  const environment = { SENTINEL_HTTP_PORT: "2" };
  const config = { "http-port": 3 };
  equal(values(["-http-port", "1"], environment, config)["httpPort"], 1);
  equal(values([], environment, config)["httpPort"], 2);
  equal(values([], {}, config)["httpPort"], 3);
  equal(values([])["httpPort"], 8080);
  equal(values([], { SENTINEL_DEMO_DATA_DIR: "d", SENTINEL_DATA: "no" })["data"], "d");
  deepEqual(values([], { SENTINEL_HEADER: "a=1,b=2" })["header"], ["a=1", "b=2"]);
  equal(values([], { SENTINEL_UNKNOWN: "x" })["topic"], "");
});

test("resolveFlags() rejects unknown settings and wrong types in the configuration file", () => {
  match(errorOf([], {}, { port: 1 }), /unknown setting in the configuration file: port/);
  match(errorOf([], {}, { httpPort: 1 }), /unknown setting in the configuration file: httpPort/);
  equal(errorOf([], {}, { topic: 7 }), "topic in the configuration file: 7 is not a string");
  equal(errorOf([], {}, { "http-port": [] }), "http-port in the configuration file: [] is not an integer");
  equal(values([], {}, { "from-beginning": true })["fromBeginning"], true);
});

test("resolveFlags() accepts integers at their limits and rejects other values", () => {
  for (const good of ["0", "1", "65534", "65535"]) equal(values(["-http-port", good])["httpPort"], Number(good));
  equal(errorOf(["-http-port", "-1"]), "--http-port: -1 is below the minimum of 0");
  equal(errorOf(["-http-port", "65536"]), "--http-port: 65536 is above the maximum of 65535");
  for (const bad of ["", "1e3", "+5", " 5", "0x10", "1.5", "NaN", "99999999999999999"]) {
    equal(errorOf(["-http-port", bad]), `--http-port: ${bad} is not an integer`);
  }
});

test("resolveFlags() rejects invalid choices and booleans", () => {
  equal(errorOf(["-acks", "some"]), "--acks: some is not one of all, none");
  equal(errorOf(["-from-beginning=maybe"]), "--from-beginning: maybe is neither true nor false");
});

test("describeFlags() lists flags with their defaults", () => {
  const lines = describeFlags(schema);
  match(lines, /^ {2}--http-port PORT +the HTTP port \(default 8080\)$/m);
  match(lines, /^ {2}--from-beginning +from the start$/m);
});

test("nameOf() and variableOf() convert a key to its flag and variable name", () => {
  equal(nameOf("shutdownTimeoutMs"), "shutdown-timeout-ms");
  equal(variableOf("shutdownTimeoutMs"), "SENTINEL_SHUTDOWN_TIMEOUT_MS");
});
