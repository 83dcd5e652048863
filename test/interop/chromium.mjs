/** Drives headless Chromium through its debugging port. Requires a runtime with `WebSocket`, such as Bun. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CannotRun, install } from "./suite.mjs";

const FLAGS = ["--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars", "--remote-debugging-port=0"];
/** The time after which a page is reported as hung. Generous, because a loaded host is slow. */
const WAIT_MS_MAX = 60_000;

/** Returns the command of the installed Chromium. */
export function findChromium() {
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

/** Starts a browser with one tab at `url`. */
export async function openPage(command, url) {
  const profile = mkdtempSync(join(tmpdir(), "sentinel-chromium-"));
  const browser = spawn(command, [...FLAGS, `--user-data-dir=${profile}`, "about:blank"], {
    stdio: ["ignore", "ignore", "pipe"],
  });
  const exited = once(browser, "close");
  let stderr = "";
  for await (const chunk of browser.stderr) {
    stderr += chunk;
    if (/ws:\/\/\S+/.test(stderr)) break;
  }
  const port = /ws:\/\/[^:]+:(\d+)/.exec(stderr)?.[1];
  if (port === undefined) throw new CannotRun(`${command} did not start: ${stderr.slice(-300)}`);
  const [tab] = (await (await fetch(`http://127.0.0.1:${port}/json/list`)).json()).filter(({ type }) =>
    type === "page"
  );
  const page = new Page(tab.webSocketDebuggerUrl);
  await page.start(url);
  return Object.assign(page, {
    close: async () => {
      browser.kill("SIGKILL");
      await exited;
      await removeProfile(profile);
    },
  });
}

/**
 * Removes a profile directory. The children of a killed browser keep writing briefly, and the built-in retries of
 * `rmSync` do not list the directory again.
 */
export async function removeProfile(profile) {
  for (let triesLeft = 100;; triesLeft--) {
    try {
      return rmSync(profile, { recursive: true, force: true });
    } catch (error) {
      if (error.code !== "ENOTEMPTY" || triesLeft === 0) throw error;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  }
}

class Page {
  #socket;
  #calls = new Map();
  #count = 0;
  /** Uncaught exceptions and logged errors of the page, including Content Security Policy violations. */
  errors = [];

  constructor(url) {
    this.#socket = new WebSocket(url);
    this.#socket.onmessage = ({ data }) => this.#receive(JSON.parse(data));
  }

  #receive({ id, result, error, method, params }) {
    if (id !== undefined) {
      const { resolve, reject } = this.#calls.get(id);
      this.#calls.delete(id);
      if (error === undefined) resolve(result);
      else reject(new Error(error.message));
    } else if (method === "Runtime.exceptionThrown") {
      const { exception, text } = params.exceptionDetails;
      this.errors.push(exception?.description ?? text);
    } else if (method === "Log.entryAdded" && params.entry.level === "error") {
      this.errors.push(`${params.entry.text} ${params.entry.url ?? ""}`);
    }
  }

  async start(url) {
    await new Promise((resolve) => this.#socket.onopen = resolve);
    for (const domain of ["Page", "Runtime", "Log"]) await this.send(`${domain}.enable`);
    await this.resize(1280, 860);
    await this.send("Page.navigate", { url });
  }

  send(method, params = {}) {
    const id = ++this.#count;
    this.#socket.send(JSON.stringify({ id, method, params }));
    return new Promise((resolve, reject) => this.#calls.set(id, { resolve, reject }));
  }

  resize(width, height, deviceScaleFactor = 1) {
    return this.send("Emulation.setDeviceMetricsOverride", { width, height, deviceScaleFactor, mobile: false });
  }

  useColors(scheme) {
    return this.send("Emulation.setEmulatedMedia", { features: [{ name: "prefers-color-scheme", value: scheme }] });
  }

  /** Evaluates an expression in the page, awaiting the result if it is a promise. */
  async run(expression) {
    const { result, exceptionDetails } = await this.send("Runtime.evaluate", {
      expression,
      awaitPromise: true,
      returnByValue: true,
    });
    if (exceptionDetails === undefined) return result.value;
    throw new Error(`${expression}: ${exceptionDetails.exception?.description ?? exceptionDetails.text}`);
  }

  /** Waits until an expression in the page is true. */
  async until(expression) {
    const endMs = performance.now() + WAIT_MS_MAX;
    // The document has no body while the page is loading.
    while (!await this.run(`document.body !== null && Boolean(${expression})`)) {
      if (performance.now() > endMs) {
        throw new Error(`Timed out waiting for ${expression}; the page shows: ${await this.text()}`);
      }
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }

  text() {
    return this.run("document.body.innerText");
  }

  /** Simulates a key press: `Tab`, `Enter` or `Escape`. */
  async press(key) {
    const code = { Tab: 9, Enter: 13, Escape: 27 }[key];
    const event = { key, code: key, windowsVirtualKeyCode: code, ...(key === "Enter" ? { text: "\r" } : {}) };
    await this.send("Input.dispatchKeyEvent", { type: "keyDown", ...event });
    await this.send("Input.dispatchKeyEvent", { type: "keyUp", ...event });
  }

  type(text) {
    return this.send("Input.insertText", { text });
  }

  /** Takes a screenshot: PNG, or WebP if `quality` is given. */
  async screenshot(quality) {
    const encoding = quality === undefined ? { format: "png" } : { format: "webp", quality };
    return Buffer.from((await this.send("Page.captureScreenshot", encoding)).data, "base64");
  }
}
