/**
 * Verifies the dashboard in a real browser: opens and uses every view on both runtimes, and checks accessibility with
 * axe-core. `SENTINEL_PICTURES=FOLDER` saves a screenshot of each view.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { createClient, NonRetryable } from "../../adapters/web/client.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { startBroker } from "../clients/broker_process.mjs";
import { equal, until } from "../clients/checks.mjs";
import { ClusterProcesses } from "../processes/cluster_processes.ts";
import { sentinel } from "../processes/sentinel_command.ts";
import { findChromium, openPage } from "./chromium.mjs";
import { check, runChecks } from "./counted_checks.mjs";
import { npmPackageFile } from "./suite.mjs";

const AXE = "axe-core@4.14.1";
const MANY_TOPICS = 5_000;
/** An XSS payload: it would run a script, load an image or render bold text if the page treated it as HTML. */
const MARKUP = `<img src=x onerror="globalThis.wasRun = true"><script>globalThis.wasRun = true</script><b>bold</b>`;

type Page = Awaited<ReturnType<typeof openPage>>;
// deno-lint-ignore no-explicit-any
type Json = any;

interface Opened {
  readonly page: Page;
  readonly http: string;
  readonly axe: string;
  send(method: string, path: string, body?: unknown): Promise<Json>;
  /** Navigates to a view and waits until it shows `text`. */
  view(hash: string, text: string): Promise<void>;
}

function installAxe(): string {
  return readFileSync(npmPackageFile(AXE, "axe-core/axe.min.js"), "utf8");
}

async function open(chromium: string, axe: string, http: string): Promise<Opened> {
  const page = await openPage(chromium, `${http}/`);
  return {
    page,
    http,
    axe,
    async send(method, path, body) {
      const response = await fetch(http + path, {
        method,
        headers: { "content-type": "application/json" },
        ...(body === undefined ? {} : { body: JSON.stringify(body) }),
      });
      const text = await response.text();
      if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
      return text === "" ? null : JSON.parse(text);
    },
    async view(hash, text) {
      await page.run(`location.hash = ${JSON.stringify(hash)}`);
      await shows(page, text);
    },
  };
}

const shows = (page: Page, text: string) => page.until(`document.body.innerText.includes(${JSON.stringify(text)})`);
const click = (page: Page, name: string) =>
  page.run(`(() => {
    const found = [...document.querySelectorAll("dialog[open] button, dialog[open] a")];
    const all = found.length > 0 ? found : [...document.querySelectorAll("button, a, summary")];
    const one = all.findLast((each) => each.checkVisibility() && each.innerText.trim() === ${JSON.stringify(name)});
    if (one === undefined) throw new Error("there is no " + ${JSON.stringify(name)});
    one.focus();
    one.click();
  })()`);
/** Fills in a field of the open dialog or the view, and fires the events that typing would. */
const fill = (page: Page, name: string, value: string) =>
  page.run(`(() => {
    const field = [...document.querySelectorAll("[name=${name}]")].find((each) => each.checkVisibility());
    field.value = ${JSON.stringify(value)};
    field.dispatchEvent(new Event("input", { bubbles: true }));
    field.dispatchEvent(new Event("change", { bubbles: true }));
  })()`);

/** Waits until the page has re-rendered with fresh node state. Typed input must survive the refresh. */
async function untilRefreshed(page: Page): Promise<void> {
  await page.run("performance.clearResourceTimings()");
  await page.until(
    `performance.getEntriesByType("resource").filter(({ name }) => name.includes("v1/node")).length > 1`,
  );
}

/** Presses Tab until the expression `isFocused` is true. */
async function tabTo(page: Page, isFocused: string): Promise<void> {
  await page.run("document.querySelector('h1').focus()");
  for (let tabs = 0; !await page.run(isFocused); tabs++) {
    if (tabs > 30) throw new Error(`the Tab key never reached ${isFocused}`);
    await page.press("Tab");
  }
}

/** Fails on axe-core violations or horizontal overflow, in the light and dark themes and at phone width. */
async function inspect({ page, axe }: Opened, name: string): Promise<void> {
  const found: string[] = [];
  for (const [width, scheme] of [[1280, "light"], [1280, "dark"], [390, "light"]] as const) {
    await page.resize(width, 860);
    await page.useColors(scheme);
    await page.run(`globalThis.axe === undefined && (() => { ${axe} })()`);
    const violations: Json[] = await page.run(`axe.run().then(({ violations }) => violations)`);
    for (const { id, nodes } of violations) {
      found.push(`${id} at ${width} ${scheme}: ${nodes.map(({ html }: Json) => html).slice(0, 3).join(" ")}`);
    }
    const overflow = await page.run("document.documentElement.scrollWidth - innerWidth");
    if (overflow > 0) found.push(`${overflow} pixels too wide at ${width}`);
    const folder = process.env["SENTINEL_PICTURES"];
    if (folder !== undefined) writeFileSync(join(folder, `${name}-${width}-${scheme}.png`), await page.screenshot());
  }
  await page.resize(1280, 860);
  await page.useColors("light");
  if (found.length > 0) throw new Error(found.join("\n"));
}

async function fillBroker({ send }: Opened): Promise<void> {
  await send("PUT", "/v1/topics/orders", { partitions: 3 });
  await send("PUT", "/v1/topics/payments", { partitions: 1 });
  const records = Array.from({ length: 120 }, (_, id) => ({ key: `user-${id}`, value: { id, price: 1.5 } }));
  await send("POST", "/v1/topics/orders/records", { records });
  await send("POST", "/v1/topics/payments/records", {
    records: [
      { key: MARKUP, value: MARKUP, headers: [[MARKUP, MARKUP]] },
      { keyB64: "AP8=", valueB64: "AAEC/w==" },
      { key: "gone", value: null },
      { key: "long", value: "x".repeat(5_000) + "END" },
    ],
  });
  await send("PUT", "/v1/groups/billing/offsets", { offsets: [{ topic: "payments", partition: 0, offset: 1 }] });
}

/** Each check is one line of the suite's output. The checks run in this order, in one browser tab. */
const CHECKS: Readonly<Record<string, (opened: Opened) => Promise<void>>> = {
  "overview shows example commands when there are no topics": async (opened) => {
    await shows(opened.page, "Produce a record");
    await inspect(opened, "empty");
  },

  "overview shows topics, groups and throughput": async (opened) => {
    await fillBroker(opened);
    for (const text of ["orders", "billing", "No problems detected", "Records per second"]) {
      await shows(opened.page, text);
    }
    await inspect(opened, "overview");
  },

  "topic list can be filtered and navigated with the keyboard only": async (opened) => {
    const { page, view } = opened;
    await view("#/topics", "2 topics");
    await inspect(opened, "topics");
    await tabTo(page, `document.activeElement.type === "search"`);
    await page.type("ORD");
    await shows(page, "1 topic,");
    await tabTo(page, `document.activeElement.innerText === "orders"`);
    await page.press("Enter");
    await shows(page, "user-119");
  },

  "record view tails new records until it is paused": async (opened) => {
    const { page, send } = opened;
    await send("POST", "/v1/topics/orders/records", { value: "produced while live" });
    await shows(page, "produced while live");
    await inspect(opened, "records");
    await page.resize(390, 860);
    equal(await page.run(`document.querySelector("button.value").getBoundingClientRect().right <= innerWidth`), true);
    await page.resize(1280, 860);
    await click(page, "Live");
    await send("POST", "/v1/topics/orders/records", { value: "produced while paused" });
    await new Promise((resolve) => setTimeout(resolve, 2_500));
    equal((await page.text()).includes("produced while paused"), false, "a record appeared while the view was paused");
    await click(page, "Paused");
    await shows(page, "produced while paused");
  },

  "record search filters by key, value, offset and partition, and pages to older records": async ({ page }) => {
    await fill(page, "text", "USER-7");
    await click(page, "Search");
    await page.until(`document.querySelectorAll(".records tbody tr").length === 11`);
    await fill(page, "place", "value");
    await click(page, "Search");
    await shows(page, "No records found.");
    await fill(page, "text", "");
    await fill(page, "partition", "1");
    await fill(page, "offset", "5");
    await click(page, "Search");
    await page.until(`document.querySelectorAll(".records tbody tr").length === 6`);
    await fill(page, "partition", "");
    await fill(page, "offset", "");
    await click(page, "Search");
    await page.until(`document.querySelectorAll(".records tbody tr").length === 50`);
    await click(page, "Search older records");
    await page.until(`document.querySelectorAll(".records tbody tr").length === 100`);
  },

  "record view escapes HTML and shows binary and long values": async (opened) => {
    const { page, view } = opened;
    await view("#/topics/payments", "<b>bold</b>");
    const openRecord = (index: number) => page.run(`document.querySelectorAll("button.value")[${index}].click()`);
    await openRecord(3);
    await page.until(`document.querySelector(".detail pre")?.textContent === ${JSON.stringify(MARKUP)}`);
    equal(
      await page.run(`document.querySelectorAll("img, #app script, #app b").length > 0 || "wasRun" in globalThis`),
      false,
    );
    await openRecord(2);
    await shows(page, "00 01 02 ff");
    await openRecord(0);
    await shows(page, "END");
    await inspect(opened, "record");
  },

  "settings tab shows and updates the topic config": async (opened) => {
    const { page, send, view } = opened;
    await view("#/topics/payments/settings", "retention.ms");
    await inspect(opened, "settings");
    await page.run(`[...document.querySelectorAll("tr")].find((row) => row.innerText.startsWith("retention.ms"))
      .querySelector("button").click()`);
    await fill(page, "value", "86400000");
    await untilRefreshed(page);
    await click(page, "Set");
    await until(
      async () => (await send("GET", "/v1/topics/payments")).config["retention.ms"] === "86400000",
      "the changed config",
    );
    await shows(page, "1 day");
    await view("#/topics/payments/partitions", "High watermark");
    await inspect(opened, "partitions");
  },

  "group view shows and resets offsets": async (opened) => {
    const { page, send, view } = opened;
    await view("#/groups", "1 group");
    await inspect(opened, "groups");
    await click(page, "billing");
    await shows(page, "The group has no active members.");
    await click(page, "Reset offsets");
    await inspect(opened, "reset");
    await page.run(`(() => {
      const where = [...document.querySelectorAll("dialog[open] select")].at(-1);
      where.value = "offset";
      where.dispatchEvent(new Event("change", { bubbles: true }));
    })()`);
    await page.until(`document.querySelector("dialog[open] [name=offset]") !== null`);
    await fill(page, "offset", "3");
    await click(page, "Reset offsets");
    await until(
      async () => (await send("GET", "/v1/groups/billing/offsets")).offsets[0].offset === 3,
      "the new offset",
    );
    await inspect(opened, "group");
  },

  "topic deletion requires typing the topic name": async ({ page, send, view }) => {
    await view("#/topics/payments", "Delete topic");
    await click(page, "Delete topic");
    await fill(page, "name", "orders");
    await click(page, "Delete topic");
    await shows(page, "Type payments to confirm the deletion");
    await fill(page, "name", "payments");
    await click(page, "Delete topic");
    await shows(page, "1 topic,");
    equal((await send("GET", "/v1/topics")).topics.length, 1);
  },

  "node view renders, and the browser reported no errors during the session": async (opened) => {
    const { page, send, view } = opened;
    await view("#/nodes", "Event loop delay");
    await inspect(opened, "nodes");
    const { history } = await send("GET", "/v1/node");
    equal(
      history.recordsOut.every((rate: number) => rate === 0),
      true,
      "the dashboard's reads were counted as consumed records",
    );
    equal(page.errors.join("\n"), "");
  },

  "queue views show depth instead of lag, warn about dead letters, and redrive them": async (opened) => {
    const { page, http, send, view } = opened;
    const queue = createClient(http).queue<{ to: string }>("mails", { group: "mailer" });
    await queue.configure({ maxAttempts: 3, visibilityTimeoutMs: 600_000 });
    await Promise.all(["ada@example.org", "nobody", "grace@example.org"].map((to) => queue.enqueue({ to })));
    await send("POST", "/v1/groups/mailer/leases", { topics: ["mails"], max: 1 });
    await queue.work(({ data }) => {
      if (data.to === "nobody") throw new NonRetryable(`Invalid address ${MARKUP}`);
    }, { drain: true, onError: () => {} }).done;
    for (const text of ["mailer has 1 dead letter", "1 job"]) await view("#/", text);
    await inspect(opened, "queue-overview");
    await view("#/groups", "Working");
    await inspect(opened, "queues");
    await view("#/topics/mails/consumers", "mailer");
    equal((await page.text()).includes("billing"), false, "the consumers tab lists a group of another topic");
    await inspect(opened, "consumers");
    for (const text of [`Invalid address ${MARKUP}`, "10 minutes"]) await view("#/groups/mailer", text);
    equal(await page.run(`document.querySelector(".json-key").textContent`), '"to"');
    await inspect(opened, "queue");
    await click(page, "Redrive");
    await shows(page, "Delivers 1 job");
    await click(page, "Redrive");
    await until(async () => (await queue.depth()).ready === 1, "the redriven job");
    await page.until(`!document.body.innerText.includes("Dead letters")`);
    equal(page.errors.join("\n"), "");
  },

  "overview warns about jobs that no worker takes": async ({ page, send, view }) => {
    await send("POST", "/v1/topics/exports/records", { value: {}, timestamp: Date.now() - 3_600_000 });
    await send("PUT", "/v1/groups/exporter", { topics: ["exports"] });
    await view("#/", "exporter has 1 job waiting for up to 1 h, and no active worker");
    for (const topic of ["exports", "mails", "mails.dead.mailer"]) await send("DELETE", `/v1/topics/${topic}`);
    await page.until(`!document.body.innerText.includes("exporter has")`);
  },
};

async function checkReadOnly(chromium: string, axe: string): Promise<void> {
  await using folder = await createTemporaryDirectory();
  const args = ["--secret-file", join(folder.path, "secret")];
  writeFileSync(args[1]!, (await sentinel(["secret"])).out, { mode: 0o600 });
  const broker = await startBroker("bun", { args });
  const token = (await sentinel(["tokens", "create", "-admin", "-broker", broker.address, ...args])).out.trim();
  const headers = { authorization: `Bearer ${token}` };
  const opened = await open(chromium, axe, broker.http);
  try {
    const { page } = opened;
    await shows(page, "This broker requires authentication.");
    await inspect(opened, "sign-in");
    await fill(page, "token", "wrong");
    await click(page, "Sign in");
    await shows(page, "The broker rejected this token.");
    await fill(page, "token", token);
    await click(page, "Sign in");
    await shows(page, "Produce a record");
    for (let first = 0; first < MANY_TOPICS; first += 100) {
      const puts = Array.from(
        { length: 100 },
        (_, at) => fetch(`${broker.http}/v1/topics/tenant-${first + at}`, { method: "PUT", headers }),
      );
      for (const { status } of await Promise.all(puts)) equal(status, 201);
    }
    await opened.view("#/topics", "5,000 topics");
    equal(await page.run(`document.querySelectorAll("tbody tr").length`), 100);
    equal((await page.text()).includes("Create topic"), false, "write actions are shown without --dashboard-write");
    await page.run(`document.querySelector("input[type=search]").focus()`);
    await page.type("tenant-4711");
    await shows(page, "1 topic,");
  } finally {
    await opened.page.close();
    await broker.stop();
  }
}

async function checkCluster(chromium: string, axe: string): Promise<void> {
  await using folder = await createTemporaryDirectory();
  await using cluster = await ClusterProcesses.start({ kinds: ["bun", "bun", "bun"], dataPath: folder.path });
  const [first, second, third] = cluster.nodes.map(({ process }) => process);
  const opened = await open(chromium, axe, third!.http);
  const { page, view } = opened;
  try {
    await fillBroker(opened);
    for (const text of ["3 of 3", "4 of 4", "billing"]) await shows(page, text);
    const { id } = await (await fetch(`${first!.http}/v1/node`)).json();
    await first!.kill();
    await view("#/topics/orders", "user-");
    await view("#/topics/orders/partitions", `Out of sync: node ${id}`);
    await inspect(opened, "cluster-partitions");
    await view("#/topics", "Under-replicated");
    for (const text of [`Node ${id} is down`, "4 under-replicated partitions", "billing"]) await view("#/", text);
    await inspect(opened, "cluster-overview");
    for (const text of ["Down", "Up, controller", "(this node)"]) await view("#/nodes", text);
    await inspect(opened, "cluster-nodes");
    await second!.kill();
    for (const text of ["1 of 3", "No active controller", "orders: 3 partitions offline"]) await view("#/", text);
  } finally {
    await page.close();
  }
}

async function run(): Promise<void> {
  const chromium = findChromium();
  const axe = installAxe();
  for (const runtime of (process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun deno").split(" ")) {
    const broker = await startBroker(runtime, { args: ["--dashboard-write"] });
    const opened = await open(chromium, axe, broker.http);
    for (const [what, work] of Object.entries(CHECKS)) await check(`${runtime}: ${what}`, () => work(opened));
    await opened.page.close();
    await broker.stop();
  }
  const last = "read-only dashboard requires a token, hides write actions and filters 5,000 topics";
  await check(last, () => checkReadOnly(chromium, axe));
  await check(
    "cluster views show node and replica state after one and then two node failures",
    () => checkCluster(chromium, axe),
  );
}

await runChecks(run);
