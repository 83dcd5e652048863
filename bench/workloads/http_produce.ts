/**
 * `http-produce`: produces durably over HTTP. The baseline is a Hono handler on the same HTTP server that only parses
 * the body and returns a response of the same size. There are two load shapes: many clients with one record per
 * request, and a few clients with full batches.
 */
import { writeFile } from "node:fs/promises";
import { encodeCbor } from "../../src/cbor/encode_cbor.ts";
import { compareServers } from "../compare_servers.ts";
import type { Measurement } from "../measurement.ts";
import { HttpLoadClient, httpRequest, sendHttpRequest } from "../http_client.ts";
import { textValue } from "../payloads.ts";
import { type ServerProcess, startServerProcess } from "../server_process.ts";
import type { BenchContext, Workload } from "../workload.ts";

const VALUE_BYTES = 1_000;

interface Shape {
  readonly prefix: string;
  readonly connections: number;
  readonly records: number;
  readonly type: "json" | "cbor";
  readonly ratioMin: number;
}

const SHAPES: readonly Shape[] = [
  { prefix: "single_", connections: 256, records: 1, type: "json", ratioMin: 0.6 },
  { prefix: "batched_", connections: 8, records: 1_000, type: "cbor", ratioMin: 0.5 },
];

export const httpProduce: Workload = {
  name: "http-produce",
  summary: "single 1 KB JSON records and CBOR batches of 1,000 with fsync, compared with a parse-only handler",
  async run(context) {
    const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
    const measurements: Measurement[] = [];
    try {
      for (const shape of SHAPES) measurements.push(...await runShape(context, shape, broker));
    } finally {
      await broker.stop();
    }
    return measurements;
  },
};

function body({ type, records }: Shape): Uint8Array {
  if (type === "json") {
    const value = new TextDecoder().decode(textValue(VALUE_BYTES, 1));
    return new TextEncoder().encode(JSON.stringify({ records: [{ value }] }));
  }
  return encodeCbor({
    records: Array.from({ length: records }, (_, index) => ({ value: textValue(VALUE_BYTES, index + 1) })),
  });
}

async function runShape(context: BenchContext, shape: Shape, broker: ServerProcess): Promise<Measurement[]> {
  const { network } = context.platform;
  const { prefix, connections, records, type, ratioMin } = shape;
  const port = broker.addresses.httpPort!;
  const headers = { "content-type": `application/${type}`, accept: `application/${type}` };
  const bytes = body(shape);
  const ours = httpRequest("POST", `/v1/topics/bench-${type}/records`, headers, bytes);
  const responsePath = `${context.directory}/response-${type}`;
  await writeFile(responsePath, await sendHttpRequest(network, port, ours));
  const handler = await startServerProcess("http_handler", { responsePath });
  const baseline = httpRequest("POST", `/${type}`, headers, bytes);
  try {
    const target = { of: "ratio", atLeast: ratioMin } as const;
    const names = { workload: "http-produce", prefix, beside: "parse-only handler", records, target };
    return await compareServers(context, names, {
      server: handler,
      clients: await HttpLoadClient.open(network, handler.addresses.httpPort!, baseline, connections),
    }, { server: broker, clients: await HttpLoadClient.open(network, port, ours, connections) });
  } finally {
    await handler.stop();
  }
}
