/** Tests the help output, the topic argument and the forms of `--broker`. */
import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { test } from "node:test";
import { formatAddress } from "../../src/base/address.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { parseBroker } from "../../src/cli/broker_address.ts";
import { clientFlags, withBroker } from "../../src/cli/client_flags.ts";
import { startTestBroker } from "../server/standalone_broker.ts";
import { z } from "zod";
import { dashboardUrl } from "../../src/server/listeners.ts";
import { currentPlatform } from "../adapters/current.ts";
import { cli, openBroker } from "./cli_run.ts";

test("produce --help lists the command's own flags first and the connection flags last", async () => {
  const help = await cli(["produce", "--help"]);
  equal(help.code, 0);
  const [text, own, connection] = help.out.split(/^(?:Flags|Connection flags):\n/m);
  match(text!, /\nUsage:\n {2}sentinel produce TOPIC \[flags\]\n/);
  match(own!, /^ {2}--message TEXT /m);
  doesNotMatch(own!, /--broker|--tls/);
  match(connection!, /^ {2}--broker ADDRESS [^(]+\(default localhost:9092\)\n/);
  deepEqual(await cli(["produce", "-help"]), help);
});

test("help of every command has a usage line, writes flags with two dashes and fits 100 columns", async () => {
  const names = [...(await cli(["help"])).out.matchAll(/^ {2}([a-z]+) {2,}/gm)].map(([, name]) => name!);
  ok(names.includes("serve"));
  for (const name of names.filter((each) => each !== "help" && each !== "version")) {
    const { code, out } = await cli([name, "--help"]);
    equal(code, 0, name);
    ok(out.includes(`\nUsage:\n  sentinel ${name} `), name);
    doesNotMatch(out, /\s-[a-z]{2}/, name);
    deepEqual(out.split("\n").filter((line) => line.length > 100), [], name);
  }
});

test("produce and consume accept the topic as an argument, which overrides SENTINEL_TOPIC", async () => {
  const { run, close } = await openBroker();
  const environment = { SENTINEL_TOPIC: "other" };
  match((await run(["produce", "events", "--message", "a"], { environment })).out, / to events /);
  match((await run(["produce", "--message", "b", "events", "--topic", "events"])).out, / to events /);
  equal((await run(["consume", "events", "--raw"], { environment })).out, "a\nb\n");
  await close();
});

test("produce and consume reject a topic argument that conflicts with --topic, and a second argument", async () => {
  const errors = 'Error: the topic argument "a" conflicts with --topic "b". Specify the topic only once\n';
  for (const command of ["produce", "consume"]) {
    deepEqual(await cli([command, "a", "--topic", "b"]), { code: 2, out: "", errors });
    deepEqual(await cli([command, "a", "b"]), { code: 2, out: "", errors: "Error: unexpected argument b\n" });
  }
});

test("parseBroker() accepts addresses and URLs", () => {
  for (
    const [value, address, tls, isHttp] of [
      ["broker", "broker:9092", false, false],
      ["broker:1/", "broker:1", false, false],
      ["kafka://[::1]:1/", "[::1]:1", false, false],
      ["PLAINTEXT://broker:1", "broker:1", false, false],
      ["tls://broker", "broker:9092", true, false],
      ["http://localhost:8080/#/topics/a", "localhost:8080", false, true],
      ["https://[::1]", "[::1]:443", true, true],
    ] as const
  ) {
    const parsed = parseBroker(value);
    ok("address" in parsed, value);
    deepEqual([formatAddress(parsed.address), parsed.tls, parsed.isHttp], [address, tls, isHttp], value);
  }
});

test("--broker explains a malformed address, gives the correct value and never echoes a password", async () => {
  for (
    const [value, expected] of [
      ["::1", /in brackets\. Use --broker \[::1\]:9092\n/],
      ["tls://::1:9093", /in brackets\. Use --broker tls:\/\/\[::1\]:9093\n/],
      [":9093", /host is missing\. Use --broker localhost:9093\n/],
      ["nats://h:1", /unsupported scheme nats:\/\/\. Use --broker h:1,/],
      ["kafka://h:1/orders", /not have a path\. Use --broker kafka:\/\/h:1\n/],
      ["a:1,b:1", /not a list\. .* --broker a:1\n/],
      ["h:99999", /"h:99999" is not HOST:PORT/],
      ["kafka://app:hunter2@h:1", /must not contain credentials/],
    ] as const
  ) {
    const { code, errors } = await cli(["topics", "--broker", value]);
    equal(code, 2, value);
    match(errors, expected);
    doesNotMatch(errors, /hunter2/);
  }
});

test("--broker connects through the dashboard URL, and names the Kafka port when given the HTTP port", async () => {
  await using broker = await startTestBroker(currentPlatform({ memory: true }));
  const list = (value: string) => cli(["topics", "list", "--broker", value]);
  for (const value of [`${broker.http}/#/topics`, `kafka://${broker.kafka}/`, `http://${broker.kafka}`]) {
    deepEqual(await list(value), { code: 0, out: "Topics:\n", errors: "" }, value);
  }
  const { host } = new URL(broker.http);
  const { code, errors } = await list(host);
  equal(code, 1);
  ok(errors.includes(`${host} is an HTTP port`) && errors.endsWith(`Use --broker ${broker.kafka}\n`), errors);
});

test("withBroker() keeps the TLS of a tls:// URL when switching to another node", () => {
  const { broker, tls } = withBroker(z.object(clientFlags).parse({ broker: "tls://a" }), { host: "b", port: 1 });
  deepEqual([broker, tls], ["b:1", true]);
});

test("dashboardUrl() returns a URL that a browser can open for wildcard, IPv6 and TLS listeners", () => {
  const advertise = { host: "broker.example", port: 9092 };
  for (
    const [given, expected] of [
      [{}, "http://localhost:80/"],
      [{ advertise }, "http://localhost:80/"],
      [{ host: "::1" }, "http://[::1]:80/"],
      [{ host: "::" }, "http://localhost:80/"],
      [{ host: "0.0.0.0", advertise }, "http://broker.example:80/"],
      [{ host: "10.0.0.1", advertise, tlsCert: "pem" }, "https://broker.example:80/"],
    ] as const
  ) equal(dashboardUrl(settingsWith(given), 80), expected);
});
