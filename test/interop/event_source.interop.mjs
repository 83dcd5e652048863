/** The page of docs/event-source.md in a real browser: Chromium, from another origin than the broker. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../../tools/paths.mjs";
import { startBroker } from "../clients/broker_process.mjs";
import { until } from "../clients/checks.mjs";
import { removeProfile } from "./chromium.mjs";
import { CannotRun, install } from "./suite.mjs";

const TOLD = `
<script type="module">
  const list = document.querySelector("#orders");
  const tell = () => fetch("/told", { method: "POST", body: [...list.children].map((item) => item.textContent).join("\\n") });
  new MutationObserver(tell).observe(list, { childList: true });
</script>`;

function findChromium() {
  for (const name of ["chromium", "chromium-browser", "google-chrome"]) {
    try {
      console.log(`        ${install(name, ["--version"]).trim()}`);
      return name;
    } catch (error) {
      if (!(error instanceof CannotRun)) throw error;
    }
  }
  throw new CannotRun("there is no Chromium; Debian's package is chromium");
}

/** Serves the page, and keeps what it tells. */
async function servePage() {
  const served = { html: "", told: "", url: "", close: () => {} };
  const server = createServer(async (request, response) => {
    if (request.method === "POST") {
      let text = "";
      for await (const piece of request) text += piece;
      served.told = text;
    }
    response.setHeader("content-type", "text/html");
    response.end(request.url === "/" ? served.html : "");
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  served.url = `http://localhost:${server.address().port}`;
  served.close = () => server.closeAllConnections() ?? server.close();
  return served;
}

async function checkPage(chromium, runtime) {
  const page = await servePage();
  const broker = await startBroker(runtime, { args: ["--cors-origin", page.url] });
  const profile = mkdtempSync(join(tmpdir(), "sentinel-chromium-"));
  const [, example] = /```html\n([^]*?)```/.exec(readFileSync(join(ROOT, "docs/event-source.md"), "utf8"));
  page.html = example.replace("http://localhost:8080", broker.http) + TOLD;
  const write = (value) =>
    fetch(`${broker.http}/v1/topics/orders/records`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ key: "u1", value }),
    });
  await write("before the page");
  const flags = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--remote-debugging-port=0",
    `--user-data-dir=${profile}`,
  ];
  const browser = spawn(chromium, [...flags, `${page.url}/`], { stdio: "ignore" });
  const ended = once(browser, "close");
  try {
    // The page reads from now on, and when that is nobody tells: so it gets records until it shows one.
    let count = 0;
    await until(
      async () => {
        await write({ count: count++ });
        return page.told !== "";
      },
      "a record on the page",
      60_000,
    );
    const last = `{"count":${count}}`;
    await write({ count });
    await until(() => page.told.endsWith(`u1: ${last}`), () => `${last} on the page: ${page.told}`);
    const shown = page.told.split("\n");
    const first = count + 1 - shown.length;
    const wanted = shown.map((_, at) => `u1: {"count":${first + at}}`);
    if (shown.join() !== wanted.join()) throw new Error(`the page shows ${shown.join()}`);
  } finally {
    browser.kill("SIGKILL");
    await ended;
    await removeProfile(profile);
    page.close();
    await broker.stop();
  }
}

try {
  const chromium = findChromium();
  const failures = [];
  for (const runtime of ["bun", "deno"]) {
    const what = `broker on ${runtime}: the page shows each record once, in order, as it comes`;
    try {
      await checkPage(chromium, runtime);
      console.log(`ok      ${what}`);
    } catch (error) {
      failures.push(error);
      console.log(`FAILED  ${what}: ${error.message}`);
    }
  }
  console.log(`${2 - failures.length} passed, ${failures.length} failed`);
  process.exit(failures.length === 0 ? 0 : 1);
} catch (error) {
  if (!(error instanceof CannotRun)) throw error;
  console.log(`cannot run: ${error.message}`);
}
