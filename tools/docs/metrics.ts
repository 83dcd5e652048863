/**
 * The tables of docs/metrics.md. A metric's type and labels are defined by the code that renders it, so this module
 * scrapes in-memory brokers. Many metrics appear only when their feature is in use, so it uses each feature first.
 */
import { memoryDisk } from "../../adapters/memory/disk.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { COLLECTORS } from "../../src/metrics/render_metrics.ts";
import { startServer } from "../../src/server/server.ts";
import { currentPlatform } from "../../test/adapters/current.ts";
import { TestCluster } from "../../test/cluster/cluster_fixture.ts";
import { httpApi } from "../../test/cluster/http_fixture.ts";
import { code, prose, table } from "./markdown.ts";

/** The `/metrics` output of each collector. */
type Scrapes = Map<string, string>;

export async function metrics(): Promise<string> {
  const [server, cluster] = await Promise.all([scrapeServer(), scrapeCluster()]);
  return COLLECTORS.map((collector) => {
    const rows = metricRows(`${server.get(collector)}\n${cluster.get(collector)}`);
    return `### Collector ${code(collector)}\n\n${table(["Metric", "Type", "Labels", "Description"], rows)}`;
  }).join("\n\n");
}

/** A complete server has the process and listener metrics. */
async function scrapeServer(): Promise<Scrapes> {
  const settings = settingsWith({ port: 0, httpPort: 0, data: "/memory" });
  // A memory disk reports its size only if it has a capacity.
  const platform = { ...currentPlatform(), disk: memoryDisk({ capacityBytes: 2 ** 30 }) };
  const server = await startServer(platform, settings, { log: () => {} });
  const send = async (method: string, path: string, body?: unknown): Promise<string> => {
    const content = body === undefined ? {} : { body: JSON.stringify(body) };
    const headers = { "content-type": "application/json" };
    const response = await fetch(`http://127.0.0.1:${server.http.port}${path}`, { method, headers, ...content });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path} failed with status ${response.status}: ${text}`);
    return text;
  };
  try {
    await send("PUT", "/v1/topics/users", { config: { "cleanup.policy": "compact", "storage.engine": "lsm" } });
    await send("POST", "/v1/topics/users/records", { key: "u1", value: 1 });
    await send("GET", "/v1/topics/users/partitions/0/records");
    await send("GET", "/v1/topics/users/keys/u1");
    await send("PUT", "/v1/groups/readers/offsets", { offsets: [{ topic: "users", partition: 0, offset: 0 }] });
    await send("PUT", "/v1/groups/workers", { topics: ["users"] });
    return await scrape((path) => send("GET", path));
  } finally {
    await server.stop(0);
  }
}

/** Only the leader of a replicated partition has metrics about followers. */
async function scrapeCluster(): Promise<Scrapes> {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.createTopic("orders");
  const leader = () => cluster.brokers.find((broker) => broker.ownPartitions("orders")[0]?.followers?.length);
  await cluster.until(() => leader() !== undefined);
  const { call } = httpApi(leader()!);
  return await scrape(async (path) => await (await call("GET", path)).text());
}

async function scrape(get: (path: string) => Promise<string>): Promise<Scrapes> {
  const scrapes: Scrapes = new Map();
  for (const collector of COLLECTORS) scrapes.set(collector, await get(`/metrics?collect=${collector}`));
  return scrapes;
}

/** The HELP line, the TYPE line and the labels of the first sample of a metric in the Prometheus text format. */
const METRIC = /^# HELP (\w+) (.*)\n# TYPE \1 (\w+)\n\w+(\{.*\})?/gm;

/** One table row per distinct metric, sorted by name. */
function metricRows(text: string): string[][] {
  const rows = new Map<string, string[]>();
  for (const [, name, help, type, sampleLabels = ""] of text.matchAll(METRIC)) {
    const labels = [...sampleLabels.matchAll(/(\w+)="/g)].map(([, label]) => label!).filter((label) => label !== "le");
    rows.set(name!, [code(name!), type!, labels.map(code).join(", "), prose(help!)]);
  }
  return [...rows.keys()].sort().map((name) => rows.get(name)!);
}
