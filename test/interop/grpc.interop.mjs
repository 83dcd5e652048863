/**
 * Verifies the gRPC API, on Bun and Deno, with third-party libraries and tools: Python's grpcio, grpc-go, grpcurl, the
 * examples of `docs/grpc.md`, and h2spec for HTTP/2 itself. grpcurl and h2spec take minutes to build, so they only run
 * when the suite is selected by name.
 */
import { spawnSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../../tools/paths.mjs";
import { startBroker } from "../clients/broker_process.mjs";
import { ensure, equal } from "../clients/checks.mjs";
import { ClientRun } from "../clients/client_run.mjs";
import { buildGoProgram } from "./go_program.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { cacheDirectory, CannotRun, install } from "./suite.mjs";

const GRPCIO = "1.86.0";
const IS_NAMED = process.env.SENTINEL_INTEROP_NAMED === "1";
const LARGE_TOOLS = {
  "h2spec": "github.com/summerwind/h2spec/cmd/h2spec@v2.2.1+incompatible",
  "grpcurl": "github.com/fullstorydev/grpcurl/cmd/grpcurl@v1.9.4",
};
const GO_TOOLS = {
  ...(IS_NAMED ? LARGE_TOOLS : {}),
  "protoc-gen-go": "google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12",
  "protoc-gen-go-grpc": "google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.2",
};
/** Expected h2spec failures, with the reason for each. */
const H2SPEC_FAILURES = {
  "Sends invalid connection preface":
    "an invalid preface is not detected as HTTP/2, so the connection is reset as for any other invalid frame",
};

const run = new ClientRun("grpc", GRPCIO);

async function check(capability, what, body) {
  try {
    await body();
    run.add("ok", capability, what);
  } catch (error) {
    run.add("failed", capability, `${what}: ${String(error.message).replace(/\s+/g, " ").slice(0, 800)}`);
  }
}

/** Runs a program and returns its stdout. Throws with its output if it fails. */
function output(command, args, options = {}) {
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    encoding: "utf8",
    timeout: 120_000,
    ...options,
  });
  if (error !== undefined) throw error;
  if (status !== 0) throw new Error(`${command} exited with ${status}: ${stdout.slice(-400)} ${stderr.slice(-400)}`);
  return stdout;
}

function prepare(cache) {
  const goEnv = {
    ...process.env,
    GOPATH: join(cache, "go"),
    GOBIN: cache,
    GOFLAGS: "-modcacherw",
    GOTOOLCHAIN: "local",
  };
  for (const [name, module] of Object.entries(GO_TOOLS)) {
    if (!existsSync(join(cache, name))) install("go", ["install", module], { cwd: cache, env: goEnv });
  }
  const python = pythonEnvironment(
    cache,
    `grpcio==${GRPCIO}`,
    ["tools", "health-checking", "reflection"].map((part) => `grpcio-${part}==${GRPCIO}`),
  );
  const { program: grpcGo } = buildGoProgram(cache, "grpc_go", "google.golang.org/grpc");
  const generated = join(cache, "grpc");
  mkdirSync(generated, { recursive: true });
  const env = { ...python, PATH: `${cache}:${process.env.PATH}` };
  const protoc = ["-m", "grpc_tools.protoc", "-I", join(ROOT, "proto"), "sentinel.proto"];
  const outputs = ["python", "grpc_python", "go", "go-grpc"].map((kind) => `--${kind}_out=${generated}`);
  install("python3", [...protoc, ...outputs], { env });
  const checks = join(ROOT, "test/interop/programs");
  const pythonEnv = { ...python, PYTHONPATH: [python.PYTHONPATH, generated, checks].join(":") };
  return { cache, generated, goEnv, grpcGo, pythonEnv, goExample: buildGoExample(generated, goEnv) };
}

/** Returns the example of docs/grpc.md in `language`, with the broker address replaced. */
function exampleFor(language, address) {
  const page = readFileSync(join(ROOT, "docs/grpc.md"), "utf8");
  return new RegExp(`\`\`\`${language}\n([\\s\\S]*?)\`\`\``).exec(page)[1].replace("localhost:9092", address);
}

/**
 * Builds the Go example. The page shows only a function body, so this wraps it in a program that takes the address as
 * an argument.
 */
function buildGoExample(folder, env) {
  const imports = [
    "context",
    "fmt",
    "log",
    "os",
    "google.golang.org/grpc",
    "google.golang.org/grpc/credentials/insecure",
    "sentinel/interop/sentinelpb",
  ];
  const body = exampleFor("go", "").replace('grpc.NewClient(""', "grpc.NewClient(os.Args[1]");
  const text = `package main\n\nimport (\n${imports.map((name) => `\t"${name}"\n`).join("")})\n\n` +
    `func main() {\n\tctx := context.Background()\n${body}\tfmt.Println(err)\n}\n`;
  writeFileSync(join(folder, "main.go"), text);
  for (const file of ["go.mod", "go.sum"]) {
    copyFileSync(join(ROOT, "test/interop/programs/go", file), join(folder, file));
  }
  const program = join(folder, "example");
  install("go", ["build", "-o", program, "."], { cwd: folder, env });
  return program;
}

function checkExamples(address, { pythonEnv, goExample }) {
  const python = output("python3", ["-c", exampleFor("python", address)], { env: pythonEnv });
  equal(python, "0 b'u1' b'hello'\n", "output of the Python example");
  equal(output(goExample, [address]), "0 u1 hello\nEOF\n", "output of the Go example");
}

function checkGrpcurl(address, { cache }) {
  const grpcurl = (...args) => output(join(cache, "grpcurl"), ["-plaintext", ...args]);
  equal(grpcurl(address, "list").trim().split("\n").sort(), [
    "grpc.health.v1.Health",
    "grpc.reflection.v1.ServerReflection",
    "grpc.reflection.v1alpha.ServerReflection",
    "sentinel.Sentinel",
  ]);
  ensure(grpcurl(address, "describe", "sentinel.ProduceRequest").includes(".sentinel.Record records = 3;"), "describe");
  const value = btoa("hello");
  const request = { topic: "curl", partition: -1, records: [{ value }], acks: "ALL" };
  const produced = JSON.parse(grpcurl("-d", JSON.stringify(request), address, "sentinel.Sentinel/Produce"));
  ensure(BigInt(produced.timestamp) > 0n && produced.baseOffset === undefined, "the first offset is 0");
  const record = JSON.parse(grpcurl("-d", JSON.stringify({ topic: "curl" }), address, "sentinel.Sentinel/Consume"));
  equal([record.value, record.timestamp], [value, produced.timestamp]);
  equal(JSON.parse(grpcurl(address, "sentinel.Sentinel/FetchMetadata")).brokers.length, 1, "brokers");
}

/** Runs h2spec. Every failure must be listed in `H2SPEC_FAILURES`. */
function checkH2spec(address, { cache }) {
  const port = address.slice(address.lastIndexOf(":") + 1);
  const { stdout } = spawnSync(join(cache, "h2spec"), ["-h", "127.0.0.1", "-p", port, "-o", "10"], {
    encoding: "utf8",
  });
  const failures = stdout.slice(stdout.indexOf("Failures:")).match(/× \d+: .*/g) ?? [];
  const unknown = failures.filter((line) => H2SPEC_FAILURES[line.replace(/^× \d+: /, "")] === undefined);
  equal(unknown, []);
  ensure(/14\d passed/.test(stdout), `h2spec output: ${stdout.slice(-200)}`);
}

async function checkLargeTools(runtime, address, tools) {
  const grpcurlTitle = "list, describe, produce, consume";
  await check("grpcurl", `broker on ${runtime}: ${grpcurlTitle}`, () => checkGrpcurl(address, tools));
  const h2specTitle = "no unexpected failures";
  await check("h2spec", `broker on ${runtime}: ${h2specTitle}`, () => checkH2spec(address, tools));
}

async function checkRuntime(runtime, tools) {
  const broker = await startBroker(runtime);
  try {
    await check(
      "examples",
      `broker on ${runtime}: the examples of docs/grpc.md`,
      () => checkExamples(broker.address, tools),
    );
    if (IS_NAMED) await checkLargeTools(runtime, broker.address, tools);
    await run.program(tools.grpcGo, [broker.address]);
    const python = join(ROOT, "test/interop/programs/grpc_checks.py");
    await run.program("python3", [python, String(broker.processId), broker.address], { env: tools.pythonEnv });
  } finally {
    // The last program has signaled the broker to stop. It must have shut down cleanly.
    await check("stop", `broker on ${runtime}: exits with 0`, () => broker.stop());
  }
}

try {
  const tools = prepare(cacheDirectory());
  for (const runtime of ["bun", "deno"]) await checkRuntime(runtime, tools);
  console.log(`${run.count("ok")} passed, ${run.count("failed")} failed`);
  process.exit(run.count("failed") === 0 ? 0 : 1);
} catch (error) {
  if (!(error instanceof CannotRun)) throw error;
  console.log(`cannot run: ${error.message}`);
}
