import { deepEqual, equal, match, ok } from "node:assert/strict";
import { readFile, stat, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { PlatformError, SentinelError } from "../../src/base/errors.ts";
import { runCli } from "../../src/cli/main.ts";
import type { StartHooks, StartServer } from "../../src/cli/serve_command.ts";
import type { Settings } from "../../src/base/settings.ts";
import { makeTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { cli, noParts, platform } from "./cli_run.ts";
import { FakeTerminal, type FakeTerminalOptions } from "./fake_terminal.ts";

const ADDRESSES = { binary: "127.0.0.1:9092", http: "http://127.0.0.1:8080" };

function tellAll(hooks: StartHooks): void {
  hooks.dataDirectoryReady();
  hooks.loadingSegments();
  hooks.recovered({ segments: 3, highestOffset: 10_432 });
}

interface ServeOptions extends FakeTerminalOptions {
  readonly whenReady?: Promise<void>;
  readonly stop?: () => Promise<void>;
}

function serve(args: readonly string[], options: ServeOptions = {}) {
  const terminal = new FakeTerminal(args, options);
  const seen: { settings?: Settings; stopMs?: number; hooks?: StartHooks } = {};
  const startServer: StartServer = (_platform, settings, hooks) => {
    seen.settings = settings;
    seen.hooks = hooks;
    tellAll(hooks);
    return Promise.resolve({
      addresses: ADDRESSES,
      whenReady: () => options.whenReady ?? Promise.resolve(),
      stop: (timeoutMs) => {
        seen.stopMs = timeoutMs;
        return options.stop?.() ?? Promise.resolve();
      },
    });
  };
  return { terminal, seen, code: runCli(platform, terminal, { ...noParts, startServer }) };
}

test("a node that waits for the others is not ready, and can be stopped", async () => {
  const { terminal, seen, code } = serve(["serve"], { whenReady: new Promise<void>(() => {}) });
  await terminal.untilOut("http: ");
  terminal.interrupt();
  equal(await code, 0);
  equal(terminal.out.includes("ready in"), false);
  equal(seen.stopMs, 30_000);
});

test("serve prints the seeds' lines in their order, and stops at a signal", async () => {
  const { terminal, seen, code } = serve(["serve"]);
  await terminal.untilOut("ready in");
  terminal.interrupt();
  equal(await code, 0);
  equal(
    terminal.out.replace(/ready in \d+ ms/, "ready in N ms"),
    `Starting Sentinel server on port 9092 (data: ./data)
[INFO] Sentinel Broker Starting…
[INFO] Data directory ready: ./data
[INFO] Loading log segments from disk…
[INFO] Loaded 3 log segments from disk
[INFO] Recovered offsets up to 10432
[INFO] Listening for producer connections…
Sentinel server listening on port 9092
binary: 127.0.0.1:9092
http: http://127.0.0.1:8080
ready in N ms

Shutting down...
`,
  );
  equal(seen.stopMs, 30_000);
  equal(terminal.errors, "");
});

test("flags without a command mean serve", async () => {
  const { terminal, seen, code } = serve([
    "--port",
    "0",
    "-data=/tmp/x",
    "--http-port=1",
    "-shutdown-timeout-ms",
    "5",
    "-auto-create",
    "false",
  ]);
  await terminal.untilOut("ready in");
  terminal.interrupt();
  equal(await code, 0);
  const { port, data, httpPort, autoCreate, durability } = seen.settings!;
  deepEqual([port, data, httpPort, autoCreate, durability, seen.stopMs], [0, "/tmp/x", 1, false, "fsync", 5]);
  ok(terminal.out.startsWith("Starting Sentinel server on port 0 (data: /tmp/x)\n"));
});

test("serve takes settings from environment and configuration file, flags first", async () => {
  await using directory = await makeTemporaryDirectory();
  const path = `${directory.path}/config.json`;
  await writeFile(path, JSON.stringify({ "http-port": 1, "partitions": 2, "durability": "os", "auto-create": false }));
  const { terminal, seen, code } = serve(["serve", "-config", path, "-http-port", "3"], {
    environment: { SENTINEL_PARTITIONS: "4" },
  });
  await terminal.untilOut("ready in");
  terminal.interrupt();
  await code;
  const { httpPort, partitions, durability, autoCreate } = seen.settings!;
  deepEqual([httpPort, partitions, durability, autoCreate], [3, 4, "os", false]);
});

test("serve refuses configuration files that are none", async () => {
  await using directory = await makeTemporaryDirectory();
  const path = `${directory.path}/config.json`;
  const cases: [string, RegExp][] = [
    ["{", /^-config: invalid_config: .* is not JSON\n/],
    ["[]", /is not a JSON object/],
    ['{"prot":1}', /^Unknown setting in the configuration file: prot\n/],
    ['{"port":"x"}', /^-port: x is not an integer\n/],
    ['{"cluster":["x"]}', /^-cluster: \["x"\] is not text\n/],
  ];
  for (const [content, expected] of cases) {
    await writeFile(path, content);
    const { code, errors } = await cli(["serve", "-config", path]);
    equal(code, 2);
    match(errors, expected);
  }
  match((await cli(["serve", "-config", `${path}.missing`])).errors, /^-config: not_found: /);
});

test("serve refuses what is unknown or out of range, with 2 and the flags", async () => {
  const cases: [string[], string][] = [
    [["--grpc-port", "50051"], "Unknown flag: -grpc-port"],
    [["--cluster", "h1,h2:0"], "-cluster: h2:0 is not host:port with a port from 1 to 65533"],
    [["--cluster", "h1,h2:9093,h1:9092"], "-cluster: names h1:9092 twice"],
    [["--cluster", "a,b,c,d,e,f,g,h,i,j"], "-cluster: has more than 9 nodes"],
    [
      ["--cluster", "localhost,h2"],
      "-cluster: invalid_parameter: --cluster names localhost, which is another machine on each node: give the name " +
      "that all nodes know",
    ],
    [
      ["--cluster", "h1,h2,h3", "--insecure"],
      "-cluster: invalid_parameter: Nodes on several machines know each other by a secret: make it once (sentinel secret " +
      "> FILE), copy the file to each machine, and give --secret-file FILE",
    ],
    [
      ["--cluster", "localhost", "--port", "0"],
      "-cluster: invalid_parameter: A node of a cluster needs a --port that the others know, not any free one",
    ],
    [["--tls-cert", "f"], "invalid_parameter: --tls-key is missing: a certificate and its key go together"],
    [["--tls-key=f"], "invalid_parameter: --tls-cert is missing: a certificate and its key go together"],
    [["--storage-engine", "btree"], "-storage-engine: btree is not one of log, lsm"],
    [["--insecure=maybe"], "-insecure: maybe is neither true nor false"],
    [["--prot", "1"], "Unknown flag: -prot"],
    [["--port", "65536"], "-port: 65536 is above 65535"],
    [["--port"], "-port needs a value"],
    [["--durability", "never"], "-durability: never is not one of fsync, interval, os"],
    [["--log-format", "xml"], "-log-format: xml is not one of text, json"],
    [["--advertise", "a b"], "-advertise: a b is not host:port"],
    [
      ["--host", "::", "--insecure"],
      "-host: invalid_parameter: Clients would be told to connect to ::, which is no address to connect to: " +
      "say the one by which they reach this broker, as in --advertise broker.example:9092",
    ],
    [
      ["--advertise", "0.0.0.0:9093"],
      "-advertise: invalid_parameter: 0.0.0.0 is no address to connect to: " +
      "say the one by which clients reach this broker, as in --advertise broker.example:9093",
    ],
    [
      ["--cors-origin", "https://a.example", "--cors-origin", "b.example"],
      '-cors-origin: "b.example" is not a web origin: write https://app.example, without a slash at the end, or *',
    ],
    [["--http-name", "https://log.example"], '-http-name: "https://log.example" is not HOST or HOST:PORT'],
    [["--http-idle-timeout-ms", "250001"], "-http-idle-timeout-ms: 250001 is above 250000"],
    [["--data", ""], "-data: is empty"],
    [["serve", "now"], "Unexpected argument: now"],
  ];
  for (const [args, expected] of cases) {
    const { code, out, errors } = await cli(args);
    deepEqual([code, out], [2, ""], args.join(" "));
    ok(errors.startsWith(`${expected}\nUsage of serve:\n`), errors);
  }
  const help = await cli(["serve", "-h"]);
  equal(help.code, 0);
  match(help.out, /-shutdown-timeout-ms MS +.*\(default 30000\)/);
});

test("serve listens on a host that others reach only when it is told to", async () => {
  for (const host of ["0.0.0.0", "::", "example.com"]) {
    const { code, errors } = await cli(["serve", "-host", host]);
    equal(code, 2);
    match(errors, /^-host: invalid_parameter: The host .* --insecure/);
  }
  const { terminal, seen, code } = serve(["serve", "-host", "0.0.0.0", "-insecure", "-advertise", "a.example:9092"]);
  await terminal.untilOut("ready in");
  terminal.interrupt();
  equal(await code, 0);
  equal(seen.settings!.host, "0.0.0.0");
});

test("serve listens on every address when the cluster has other machines, unless it is told otherwise", async () => {
  const several = ["serve", "--cluster", "h1,h2:9192,h3", "--secret-file", "secret"];
  const cases: [string[], string][] = [
    [several, "0.0.0.0"],
    [[...several, "--host", "127.0.0.1"], "127.0.0.1"],
    [["serve", "--cluster", "localhost,localhost:9192"], "127.0.0.1"],
  ];
  for (const [args, host] of cases) {
    const { terminal, seen, code } = serve(args);
    await terminal.untilOut("ready in");
    terminal.interrupt();
    equal(await code, 0);
    equal(seen.settings!.host, host);
    equal(seen.settings!.cluster![1]!.port, 9192);
  }
});

test("a stop ends a node that still waits for others, without a word of failure", async () => {
  const start: StartServer = async (_platform, _settings, { stopAsked }) => {
    await stopAsked;
    throw new SentinelError("shutting_down", "The node was stopped while it waited for others");
  };
  const terminal = new FakeTerminal(["serve", "--cluster", "localhost"]);
  const code = runCli(platform, terminal, { ...noParts, startServer: start });
  await terminal.untilOut("Starting");
  terminal.interrupt();
  deepEqual([await code, terminal.errors], [0, ""]);
});

test("serve says what failed, in the seeds' words, and ends with 1", async () => {
  const failing = (hasRecovered: boolean, error: Error): StartServer => (_platform, _settings, hooks) => {
    if (hasRecovered) tellAll(hooks);
    return Promise.reject(error);
  };
  const inUse = new PlatformError("address_in_use", "listen on", "127.0.0.1:9092");
  const listening = await cli(["serve"], {}, { ...noParts, startServer: failing(true, inUse) });
  deepEqual([listening.code, listening.errors], [
    1,
    "Server error: failed to listen: address_in_use: Cannot listen on 127.0.0.1:9092: address in use\n",
  ]);
  const locked = new PlatformError("locked", "lock", "./data");
  const opening = await cli(["serve"], {}, { ...noParts, startServer: failing(false, locked) });
  deepEqual([opening.code, opening.errors], [
    1,
    "Failed to create server: failed to open storage: locked: Cannot lock ./data: locked\n",
  ]);
});

test("serve writes the ready file whole, once everything listens", async () => {
  await using directory = await makeTemporaryDirectory();
  const path = `${directory.path}/ready.json`;
  await writeFile(path, "old");
  const { terminal, code } = serve(["serve", "-ready-file", path]);
  await terminal.untilOut("ready in");
  deepEqual(JSON.parse(await readFile(path, "utf8")), { ...ADDRESSES, pid: 4711 });
  terminal.interrupt();
  await code;
});

test("an old ready file is gone while a broker starts", async () => {
  await using directory = await makeTemporaryDirectory();
  const path = `${directory.path}/ready.json`;
  await writeFile(path, "old");
  let isThere = true;
  const startServer: StartServer = async () => {
    isThere = await stat(path).then(() => true, () => false);
    throw new PlatformError("io", "open", "x");
  };
  await cli(["serve", "-ready-file", path], {}, { ...noParts, startServer });
  equal(isThere, false);
});

test("a second signal ends the process at once", async () => {
  let finish = () => {};
  const stopped = new Promise<void>((resolve) => finish = resolve);
  const { terminal, code } = serve(["serve"], { stop: () => stopped });
  await terminal.untilOut("ready in");
  terminal.interrupt();
  await terminal.untilOut("Shutting down...");
  equal(terminal.exitedNow, null);
  terminal.interrupt();
  equal(terminal.exitedNow, 1);
  finish();
  await code;
});

test("serve logs to stderr, in text or in JSON, one line an event", async () => {
  for (const format of ["text", "json"]) {
    const { terminal, seen, code } = serve(["serve", "-log-format", format]);
    await terminal.untilOut("ready in");
    seen.hooks!.log("warn", "a line\nwith a line end");
    terminal.interrupt();
    await code;
    equal(terminal.errors.trimEnd().split("\n").length, 1);
    if (format === "json") {
      const { level, message } = JSON.parse(terminal.errors);
      deepEqual([level, message], ["warn", "a line\nwith a line end"]);
    } else {
      match(terminal.errors, /^\d{4}-\d\d-\d\dT[\d:.]+Z \[WARN\] a line with a line end\n$/);
    }
  }
});

test("serve closes the storage though standard output cannot be written", async () => {
  const { terminal, seen, code } = serve(["serve"]);
  await terminal.untilOut("ready in");
  terminal.writeOut = () => Promise.reject(new PlatformError("no_space", "write to", "standard output"));
  terminal.interrupt();
  equal(await code, 0);
  equal(seen.stopMs, 30_000);
});

test("serve stops what it has started when the ready file cannot be written", async () => {
  await using directory = await makeTemporaryDirectory();
  const { terminal, seen, code } = serve(["serve", "-ready-file", `${directory.path}/missing/ready.json`]);
  equal(await code, 1);
  equal(seen.stopMs, 0);
  match(terminal.errors, /^Server error: failed to announce: not_found: /);
});
