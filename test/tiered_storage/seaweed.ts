/** A real S3-compatible store: SeaweedFS from conda-forge, running as one local process. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, openSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";
import { AwsClient } from "aws4fetch";
import { S3ObjectStore } from "../../adapters/node/s3_object_store.ts";
import { sourceOf } from "../../src/tiered_storage/remote_segments.ts";
import { currentPlatform } from "../adapters/current.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { install, installOnce } from "../interop/suite.mjs";

const PARTS = ["s3", "master", "volume", "filer"];
const KEYS = { AWS_ACCESS_KEY_ID: "sentinel", AWS_SECRET_ACCESS_KEY: "not-a-secret" };

/** Installs SeaweedFS under `cache` and returns the executable's path. Throws `CannotRun` if it is unavailable. */
export function installSeaweed(cache: string): string {
  const version = "4.18";
  const root = join(cache, `seaweedfs-${version}`);
  const program = join(root, "bin/weed");
  installOnce(root, program, () => {
    install("micromamba", ["create", "-y", "-p", root, "-c", "conda-forge", `seaweedfs=${version}`]);
  });
  return program;
}

export class Seaweed implements AsyncDisposable {
  /** The environment variables that a broker needs to connect. The store has one bucket, `logs`. */
  readonly environment: typeof KEYS & { readonly AWS_ENDPOINT_URL: string };
  readonly #child: ChildProcess;
  readonly #ended: Promise<unknown>;

  private constructor(child: ChildProcess, ports: readonly number[]) {
    this.environment = { ...KEYS, AWS_ENDPOINT_URL: `http://127.0.0.1:${ports[0]}` };
    this.#child = child;
    this.#ended = once(child, "exit").then(() => {
      // The location of these sockets is not configurable.
      for (const [at, part] of PARTS.entries()) {
        rmSync(`/tmp/seaweedfs-${part}-grpc-${ports[at]! + 2}.sock`, { force: true });
      }
    });
  }

  static async start(program: string, directory: string): Promise<Seaweed> {
    mkdirSync(directory, { recursive: true });
    const ports = await freeClusterPorts(currentPlatform().network, 4);
    const args = [
      ...["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3", "-s3.port.iceberg=0", "-volume.max=100"],
      ...["-master.peers=none", "-master.telemetry=false", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"],
      ...PARTS.flatMap((part, at) => [
        `-${part}.port=${ports[at]}`,
        `-${part}.port.grpc=${ports[at]! + 2}`,
      ]),
    ];
    const log = openSync(join(directory, "log"), "w");
    // Otherwise, writes would wait 15 s while six more volumes are created.
    const env = { ...process.env, ...KEYS, WEED_MASTER_VOLUME_GROWTH_COPY_1: "1" };
    const child = spawn(program, args, { cwd: directory, env, stdio: ["ignore", log, log] });
    const store = new Seaweed(child, ports);
    for (const untilMs = Date.now() + HANG_MS_MAX; Date.now() < untilMs; await pause(100)) {
      try {
        await store.fetch("logs", { method: "PUT" });
        await store.bucket("first").put("object", sourceOf(new Uint8Array(10_000)), 10_000);
        return store;
      } catch {
        // The SeaweedFS components start one after another, so retry.
      }
    }
    await store[Symbol.asyncDispose]();
    throw new Error(`SeaweedFS failed to start: ${readFileSync(join(directory, "log"), "utf8").slice(-2_000)}`);
  }

  bucket(prefix: string): S3ObjectStore {
    return new S3ObjectStore(`s3://logs/${prefix}`, this.environment);
  }

  /** Sends a signed request with an independent S3 client. */
  fetch(path: string, init: RequestInit = {}): Promise<Response> {
    const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey, AWS_ENDPOINT_URL } =
      this.environment;
    return new AwsClient({ accessKeyId, secretAccessKey, service: "s3", retries: 0 }).fetch(
      `${AWS_ENDPOINT_URL}/${path}`,
      init,
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#ended;
  }
}
