/** Verifies the example page of docs/event-source.md in Chromium, served from a different origin than the broker. */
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

const REPORT_SCRIPT = `
<script type="module">
  const list = document.querySelector("#orders");
  const report = () => fetch("/reported", { method: "POST", body: [...list.children].map((item) => item.textContent).join("\\n") });
  new MutationObserver(report).observe(list, { childList: true });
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
  throw new CannotRun("Chromium is not installed (Debian package: chromium)");
}

/** Serves the page and stores the list contents that it reports. */
async function servePage() {
  const served = { html: "", reported: "", url: "", close: () => {} };
  const server = createServer(async (request, response) => {
    if (request.method === "POST") {
      let text = "";
      for await (const chunk of request) text += chunk;
      served.reported = text;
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
  page.html = example.replace("http://localhost:8080", broker.http) + REPORT_SCRIPT;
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
  const exited = once(browser, "close");
  try {
    // The page consumes from the end of the topic and does not signal when it starts, so produce until it shows a
    // record.
    let count = 0;
    await until(
      async () => {
        await write({ count: count++ });
        return page.reported !== "";
      },
      "a record on the page",
      60_000,
    );
    const last = `{"count":${count}}`;
    await write({ count });
    await until(() => page.reported.endsWith(`u1: ${last}`), () => `${last} on the page: ${page.reported}`);
    const shown = page.reported.split("\n");
    const first = count + 1 - shown.length;
    const expected = shown.map((_, at) => `u1: {"count":${first + at}}`);
    if (shown.join() !== expected.join()) throw new Error(`the page shows ${shown.join()}`);
  } finally {
    browser.kill("SIGKILL");
    await exited;
    await removeProfile(profile);
    page.close();
    await broker.stop();
  }
}

try {
  const chromium = findChromium();
  const failures = [];
  for (const runtime of ["bun", "deno"]) {
    const what = `broker on ${runtime}: the page shows each new record exactly once and in order`;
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
