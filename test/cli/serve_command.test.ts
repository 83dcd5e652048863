import { deepEqual, equal, match, ok } from "node:assert/strict";
import { readFile, stat, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { PlatformError, SentinelError } from "../../src/base/errors.ts";
import { runCli } from "../../src/cli/main.ts";
import type { StartHooks, StartServer } from "../../src/cli/serve_command.ts";
import type { Settings } from "../../src/base/settings.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { cli, noParts, platform } from "./cli_run.ts";
import { FakeTerminal, type FakeTerminalOptions } from "./fake_terminal.ts";

const ADDRESSES = { binary: "127.0.0.1:9092", http: "http://127.0.0.1:8080" };

function reportProgress(hooks: StartHooks): void {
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
    reportProgress(hooks);
    return Promise.resolve({
      addresses: ADDRESSES,
      dashboardUrl: "http://localhost:8080/",
      whenReady: () => options.whenReady ?? Promise.resolve(),
      stop: (timeoutMs) => {
        seen.stopMs = timeoutMs;
        return options.stop?.() ?? Promise.resolve();
      },
    });
  };
  return { terminal, seen, code: runCli(platform, terminal, { ...noParts, startServer }) };
}

test("serve does not report ready while waiting for peers, and can be interrupted", async () => {
  const { terminal, seen, code } = serve(["serve"], { whenReady: new Promise<void>(() => {}) });
  await terminal.untilOut("http: ");
  terminal.interrupt();
  equal(await code, 0);
  equal(terminal.out.includes("ready in"), false);
  equal(seen.stopMs, 30_000);
});

test("serve prints its startup lines in order and shuts down on a signal", async () => {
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
Dashboard: http://localhost:8080/
ready in N ms

Shutting down...
`,
  );
  equal(seen.stopMs, 30_000);
  equal(terminal.errors, "");
});

test("sentinel runs serve when given flags without a command", async () => {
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

test("serve reads settings from flags, then the environment, then the configuration file", async () => {
  await using directory = await createTemporaryDirectory();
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

test("serve rejects invalid configuration files", async () => {
  await using directory = await createTemporaryDirectory();
  const path = `${directory.path}/config.json`;
  const cases: [string, RegExp][] = [
    ["{", /^Error: --config: invalid_config: .* is not valid JSON\n/],
    ["[]", /is not a JSON object/],
    ['{"prot":1}', /^Error: unknown setting in the configuration file: prot\n/],
    ['{"port":"x"}', /^Error: port in the configuration file: x is not an integer\n/],
    ['{"cluster":["x"]}', /^Error: cluster in the configuration file: \["x"\] is not a string\n/],
  ];
  for (const [content, expected] of cases) {
    await writeFile(path, content);
    const { code, errors } = await cli(["serve", "-config", path]);
    equal(code, 2);
    match(errors, expected);
  }
  match((await cli(["serve", "-config", `${path}.missing`])).errors, /^Error: --config: not_found: /);
});

test("serve rejects unknown flags and invalid values with exit code 2", async () => {
  const cases: [string[], string][] = [
    [["--grpc-port", "50051"], "unknown flag --grpc-port"],
    [["--cluster", "h1,h2:0"], "--cluster: h2:0 is not host:port with a port from 1 to 65533"],
    [["--cluster", "h1,h2:9093,h1:9092"], "--cluster: h1:9092 is listed twice"],
    [
      ["--cluster", Array.from({ length: 101 }, (_, at) => `n${at}`).join()],
      "--cluster: at most 100 nodes can be listed",
    ],
    [
      ["--cluster", "localhost,h2"],
      "--cluster: localhost is a loopback address, but other nodes are remote. Use a name that all nodes can reach",
    ],
    [
      ["--cluster", "h1,h2,h3", "--insecure"],
      "--cluster: Nodes on different hosts authenticate each other with a shared secret. " +
      'Create it once with "sentinel secret > FILE", copy the file to every host, and pass --secret-file FILE',
    ],
    [
      ["--cluster", "localhost", "--port", "0"],
      "--cluster: A cluster node needs a fixed --port so that its peers can reach it; 0 is not allowed",
    ],
    [["--tls-cert", "f"], "--tls-key is missing: TLS requires both a certificate and its key"],
    [["--tls-key=f"], "--tls-cert is missing: TLS requires both a certificate and its key"],
    [["--storage-engine", "btree"], "--storage-engine: btree is not one of log, lsm"],
    [["--insecure=maybe"], "--insecure: maybe is neither true nor false"],
    [["--prot", "1"], "unknown flag --prot"],
    [["--port", "65536"], "--port: 65536 is above the maximum of 65535"],
    [["--port"], "--port requires a value"],
    [["--durability", "never"], "--durability: never is not one of fsync, interval, os"],
    [["--log-format", "xml"], "--log-format: xml is not one of text, json"],
    [["--advertise", "a b"], "--advertise: a b is not host:port"],
    [
      ["--host", "::", "--insecure"],
      "--host: Cannot advertise the wildcard address :: to clients. " +
      "Specify an address they can reach, as in --advertise broker.example:9092",
    ],
    [
      ["--advertise", "0.0.0.0:9093"],
      "--advertise: Cannot advertise the wildcard address 0.0.0.0 to clients. " +
      "Specify an address they can reach, as in --advertise broker.example:9093",
    ],
    [
      ["--cors-origin", "https://a.example", "--cors-origin", "b.example"],
      '--cors-origin: "b.example" is not a web origin: expected https://app.example (no trailing slash) or *',
    ],
    [["--http-name", "https://log.example"], '--http-name: "https://log.example" is not HOST or HOST:PORT'],
    [["--http-idle-timeout-ms", "250001"], "--http-idle-timeout-ms: 250001 is above the maximum of 250000"],
    [["--data", ""], "--data: must not be empty"],
    [["serve", "now"], "unexpected argument now"],
  ];
  for (const [args, expected] of cases) {
    const { code, out, errors } = await cli(args);
    deepEqual([code, out], [2, ""], args.join(" "));
    equal(errors, `Error: ${expected}\nRun "sentinel serve --help" for usage.\n`);
  }
  const help = await cli(["serve", "-h"]);
  equal(help.code, 0);
  match(help.out, /--shutdown-timeout-ms MS +[^(]*\(default 30000\)/);
});

test("serve listens on a public address without authentication only with --insecure", async () => {
  for (const host of ["0.0.0.0", "::", "example.com"]) {
    const { code, errors } = await cli(["serve", "-host", host]);
    equal(code, 2);
    match(errors, /^Error: --host: \S+ is reachable from other hosts.* --insecure/);
  }
  const { terminal, seen, code } = serve(["serve", "-host", "0.0.0.0", "-insecure", "-advertise", "a.example:9092"]);
  await terminal.untilOut("ready in");
  terminal.interrupt();
  equal(await code, 0);
  equal(seen.settings!.host, "0.0.0.0");
});

test("serve listens on 0.0.0.0 by default when the cluster has remote nodes", async () => {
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

test("serve exits cleanly when interrupted while waiting for peers", async () => {
  const start: StartServer = async (_platform, _settings, { shutdownRequested }) => {
    await shutdownRequested;
    throw new SentinelError("shutting_down", "The node was shut down while waiting for its peers");
  };
  const terminal = new FakeTerminal(["serve", "--cluster", "localhost"]);
  const code = runCli(platform, terminal, { ...noParts, startServer: start });
  await terminal.untilOut("Starting");
  terminal.interrupt();
  deepEqual([await code, terminal.errors], [0, ""]);
});

test("serve reports startup failures and exits with 1", async () => {
  const failing = (hasRecovered: boolean, error: Error): StartServer => (_platform, _settings, hooks) => {
    if (hasRecovered) reportProgress(hooks);
    return Promise.reject(error);
  };
  const portInUse = new PlatformError("address_in_use", "listen on", "127.0.0.1:9092");
  const listening = await cli(["serve"], {}, { ...noParts, startServer: failing(true, portInUse) });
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

test("serve writes the ready file once the broker is ready", async () => {
  await using directory = await createTemporaryDirectory();
  const path = `${directory.path}/ready.json`;
  await writeFile(path, "old");
  const { terminal, code } = serve(["serve", "-ready-file", path]);
  await terminal.untilOut("ready in");
  deepEqual(JSON.parse(await readFile(path, "utf8")), { ...ADDRESSES, pid: 4711 });
  terminal.interrupt();
  await code;
});

test("serve removes a stale ready file before starting", async () => {
  await using directory = await createTemporaryDirectory();
  const path = `${directory.path}/ready.json`;
  await writeFile(path, "old");
  let exists = true;
  const startServer: StartServer = async () => {
    exists = await stat(path).then(() => true, () => false);
    throw new PlatformError("io", "open", "x");
  };
  await cli(["serve", "-ready-file", path], {}, { ...noParts, startServer });
  equal(exists, false);
});

test("serve exits immediately on a second signal", async () => {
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

test("serve logs one line per event to stderr, as text or JSON", async () => {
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

test("serve closes storage even if standard output cannot be written", async () => {
  const { terminal, seen, code } = serve(["serve"]);
  await terminal.untilOut("ready in");
  terminal.writeOut = () => Promise.reject(new PlatformError("no_space", "write to", "standard output"));
  terminal.interrupt();
  equal(await code, 0);
  equal(seen.stopMs, 30_000);
});

test("serve shuts down when the ready file cannot be written", async () => {
  await using directory = await createTemporaryDirectory();
  const { terminal, seen, code } = serve(["serve", "-ready-file", `${directory.path}/missing/ready.json`]);
  equal(await code, 1);
  equal(seen.stopMs, 0);
  match(terminal.errors, /^Server error: failed to announce: not_found: /);
});
