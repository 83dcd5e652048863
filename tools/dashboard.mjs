/**
 * `npm run dashboard`: bundles `dashboard/` into one HTML document with inline script and style, and embeds that
 * document in a module that every runtime and the compiled binary can import.
 */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { BUN, ROOT } from "./paths.mjs";

export const DASHBOARD_MODULE = join(ROOT, "src/http/dashboard.generated.ts");
const COLUMNS = 136;

function bundle(...args) {
  const { status, stdout, stderr } = spawnSync(BUN, ["build", "--minify", "--target=browser", ...args], {
    cwd: ROOT,
    encoding: "utf8",
    env: { ...process.env, NODE_ENV: "production" },
  });
  if (status !== 0) throw new Error(`Cannot bundle ${args[0]}: ${stderr}`);
  return stdout.trim();
}

const sha256 = (text) => createHash("sha256").update(text).digest("base64");

/** Returns the document and the hashes of its script and style, for the Content Security Policy. */
export function packDashboard() {
  // Escape the sequences that would close the script element or open an HTML comment.
  const script = bundle("dashboard/main.tsx").replaceAll("</script", "<\\/script").replaceAll("<!--", "<\\!--");
  const style = bundle("node_modules/uplot/dist/uPlot.min.css") + bundle("dashboard/style.css");
  const html = readFileSync(join(ROOT, "dashboard/page.html"), "utf8").replace(/\n\s*/g, "\n")
    .replace(/\s*STYLE\s*/, () => style).replace(/\s*SCRIPT;?\s*/, () => script);
  return { html, scriptHash: sha256(script), styleHash: sha256(style) };
}

/** Captures the documentation's dashboard screenshot from a running broker. Returns the exit code. */
export function captureScreenshot() {
  return spawnSync(BUN, [join(ROOT, "tools/dashboard_picture.mjs")], { cwd: ROOT, stdio: "inherit" }).status ?? 1;
}

/** Writes the module. Returns the exit code. */
export function buildDashboard() {
  const { html, scriptHash, styleHash } = packDashboard();
  const packed = gzipSync(html, { level: 9 });
  const lines = packed.toString("base64").match(new RegExp(`.{1,${COLUMNS}}`, "g"));
  writeFileSync(
    DASHBOARD_MODULE,
    `/** The dashboard served at \`/\`. Generated from \`dashboard/\` by \`npm run dashboard\`. Do not edit. */

/** The SHA-256 hashes of the inline script and style, in base64. */
export const SCRIPT_SHA256 = "${scriptHash}";
export const STYLE_SHA256 = "${styleHash}";

/** The gzipped HTML document, in base64 with line breaks. */
export const DOCUMENT = \`
${lines.join("\n")}
\`;
`,
  );
  console.log(`${DASHBOARD_MODULE.slice(ROOT.length)}: ${packed.length} bytes gzipped`);
  return 0;
}
