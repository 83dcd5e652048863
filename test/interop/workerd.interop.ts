/**
 * Verifies the Workers of `deploy/workers/` in workerd, the Cloudflare Workers runtime, including while their broker is
 * killed. When the suite is selected by name, it also runs each example with `wrangler dev`.
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { createClient } from "../../adapters/web/client.ts";
import { startBroker as startEmbeddedBroker } from "../../adapters/bun/testing.ts";
import { ROOT } from "../../tools/paths.mjs";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { startBroker } from "../clients/broker_process.mjs";
import { equal } from "../clients/checks.mjs";
import { startHostileProxy } from "../client/http/hostile_proxy.ts";
import { checkChatPage } from "./chat_example.ts";
import { check, IS_NAMED, runChecks } from "./counted_checks.mjs";
import { readExamples, runSteps, startWrangler } from "./worker_examples.ts";
import { startWorkerd, WRANGLER_CONFIG } from "./workerd.ts";

const FUNCTIONS = Object.values(WRANGLER_CONFIG.env).map(({ main }) => `deploy/workers/${main}`);
const EVENTS = 2_000;
const CALLERS = 16;
/** The broker is killed each time this many more webhooks have been acknowledged. */
const KILL_EVERY = 700;

async function checkReadme(folder: string): Promise<void> {
  const examples = readExamples();
  await check("every example has a Wrangler environment and commands in the README", () => {
    const files = readdirSync(join(ROOT, "deploy/workers")).filter((file) => file.endsWith(".ts")).toSorted();
    equal(examples.map(({ name }) => WRANGLER_CONFIG.env[name]?.main).toSorted(), files);
  });
  for (const example of examples) {
    const { name } = example;
    await check(`the README's commands for ${name} work on a fresh broker`, async () => {
      await using broker = await startEmbeddedBroker();
      using workerd = await startWorkerd(folder, [`deploy/workers/${name}.ts`], broker.http);
      await runSteps(example, broker.http, workerd.url(name));
    });
    if (!IS_NAMED) continue;
    await check(`the README's commands for ${name} work with wrangler dev`, async () => {
      await using broker = await startEmbeddedBroker();
      await using wrangler = await startWrangler(name, broker.http, join(folder, "wrangler"));
      await runSteps(example, broker.http, wrangler.url);
    });
  }
}

async function run(): Promise<void> {
  await using folder = await createTemporaryDirectory();
  await checkReadme(folder.path);
  if (IS_NAMED) await check("the chat page survives a reload and a broker crash", () => checkChatPage(folder.path));
  const dataPath = join(folder.path, "data");
  let broker = await startBroker("bun", { dataPath });
  await using proxy = await startHostileProxy(broker.http);
  const log = createClient(proxy.url);
  try {
    using workerd = await startWorkerd(folder.path, FUNCTIONS, proxy.url);
    await log.topics.create("events", { partitions: 4 });
    await check(`${EVENTS} webhooks are stored exactly once while the broker is killed twice`, async () => {
      let next = 0;
      let acknowledged = 0;
      const restart = async () => {
        process.kill(broker.processId!, "SIGKILL");
        broker = await startBroker("bun", { dataPath });
        proxy.target = broker.http;
      };
      let restarted = Promise.resolve();
      const call = async () => {
        while (next < EVENTS) {
          const body = String(next++);
          const headers = { "webhook-id": `evt_${body}` };
          const response = await fetch(workerd.url("webhook"), { method: "POST", body, headers });
          equal([body, response.status, await response.text()].slice(0, 2), [body, 202]);
          if (++acknowledged % KILL_EVERY === 0) restarted = restarted.then(restart);
        }
      };
      await Promise.all(Array.from({ length: CALLERS }, call));
      await restarted;
      const found: number[] = [];
      for await (const record of log.consume("events", { follow: false })) found.push(Number(record.text()));
      equal(found.toSorted((left, right) => left - right), Array.from({ length: EVENTS }, (_, at) => at));
    });
    await check("the relay forwards records as they arrive", async () => {
      await log.topics.create("prices");
      const response = await fetch(workerd.url("relay"), { headers: { accept: "text/event-stream" } });
      const reader = response.body!.getReader();
      const next = async () => new TextDecoder().decode((await reader.read()).value);
      if (!(await next()).startsWith("event: ping")) throw new Error("The stream does not begin with a ping");
      for (const value of ["7.50", "7.60"]) {
        await log.produce("prices", { value });
        const text = await next();
        if (!text.includes(`"value":"${value}"`)) throw new Error(text);
      }
      await reader.cancel();
    });
    await check("the table Worker returns the latest value", async () => {
      await log.topics.create("users", { config: { "cleanup.policy": "compact" } });
      for (const name of ["Ada", "Grace"]) {
        await log.table("users").set("u1", name);
        equal(await (await fetch(`${workerd.url("table")}u1`)).text(), name);
      }
    });
    await check("the scheduled Worker processes each job once", async () => {
      // Use few jobs: a Worker's run time and requests are limited, and it leaves the rest to its next run.
      await log.produce("signups", ["Ada", "Grace"].map((name) => ({ value: { name } })));
      const mails = async () => (await (await fetch(workerd.url("schedule"))).json() as { mails: number }).mails;
      equal([await mails(), await mails()], [2, 0]);
    });
  } finally {
    await broker.stop();
  }
}

await runChecks(run);
