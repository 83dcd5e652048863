/** Starts a broker, applies load for a while, and saves a screenshot of the dashboard as `docs/dashboard.webp`. */
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createClient } from "../adapters/web/client.ts";
import { BUN, ROOT } from "./paths.mjs";
import { startBroker } from "../test/clients/broker_process.mjs";
import { findChromium, openPage } from "../test/interop/chromium.mjs";

const SECONDS = 100;
const EVERY_MS = 250;
/** The records per second and the partition count of each topic. */
const TOPICS = { clicks: [900, 6], orders: [240, 4], payments: [110, 2], inventory: [60, 3], "audit-log": [8, 1] };
const GROUPS = { analytics: "clicks", billing: "payments", fulfilment: "orders" };
const QUALITY = 80;

const chromium = findChromium();
const dataPath = mkdtempSync(join(tmpdir(), "sentinel-picture-"));
const broker = await startBroker("bun", { dataPath, args: ["--offsets-topic-partitions", "1"] });
const send = async (method, path, body) => {
  const headers = { "content-type": "application/json" };
  const response = await fetch(broker.http + path, { method, headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`);
};
for (const [topic, [, partitions]] of Object.entries(TOPICS)) await send("PUT", `/v1/topics/${topic}`, { partitions });
const worker = createClient(broker.http).queue("inventory", { group: "restock" })
  .work(() => new Promise((resolve) => setTimeout(resolve, 300)), { concurrency: 30 });
const readers = Object.entries(GROUPS).map(([group, topic]) => {
  const args = ["consume", "-broker", broker.address, "-topic", topic, "-group", group, "-follow"];
  return spawn(BUN, [join(ROOT, "adapters/bun/main.ts"), ...args], { stdio: "ignore" });
});
let count = 0;
const write = async (topic, perSecond, wave) => {
  const records = Array.from({ length: Math.round(perSecond * wave * EVERY_MS / 1_000) || 1 }, () => {
    const id = count++;
    return { key: `u${id % 997}`, value: { id, total: (id * 37 % 9_000) / 100, currency: "EUR", city: "Lisboa" } };
  });
  await send("POST", `/v1/topics/${topic}/records`, { records });
};
const startedMs = performance.now();
let isDone = false;
const work = async () => {
  for (let step = 0; !isDone; step++) await writeAll(step);
};
const writeAll = async (step) => {
  const wave = 1 + 0.35 * Math.sin(step / 60) + 0.1 * Math.sin(step / 7);
  const pause = new Promise((resolve) => setTimeout(resolve, EVERY_MS));
  await Promise.all(Object.entries(TOPICS).map(([topic, [perSecond]]) => write(topic, perSecond, wave)));
  await pause;
};
const working = work();
while (performance.now() - startedMs < SECONDS * 1_000) await new Promise((resolve) => setTimeout(resolve, 1_000));
const page = await openPage(chromium, `${broker.http}/`);
await page.resize(1_280, 790);
await page.until(
  `document.querySelectorAll("tbody tr").length >= 9 && !document.querySelector("table").innerText.includes("–")`,
);
const picture = await page.screenshot(QUALITY);
writeFileSync(join(ROOT, "docs/dashboard.webp"), picture);
console.log(`docs/dashboard.webp: ${picture.length} bytes`);
await page.close();
isDone = true;
await Promise.all([working, worker.stop()]);
for (const reader of readers) reader.kill();
await broker.stop();
rmSync(dataPath, { recursive: true });
process.exit(0);
