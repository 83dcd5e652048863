/**
 * Packs the page in `dashboard/` into one document, with its script and style inside, and that into a module which every
 * runtime and the compiled program import: `npm run dashboard`.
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

/** The document, and the hashes of the only script and the only style that it may use. */
export function packDashboard() {
  // Inside a script element, these two would end it or begin a comment.
  const script = bundle("dashboard/main.tsx").replaceAll("</script", "<\\/script").replaceAll("<!--", "<\\!--");
  const style = bundle("node_modules/uplot/dist/uPlot.min.css") + bundle("dashboard/style.css");
  const html = readFileSync(join(ROOT, "dashboard/page.html"), "utf8").replace(/\n\s*/g, "\n")
    .replace(/\s*STYLE\s*/, () => style).replace(/\s*SCRIPT;?\s*/, () => script);
  return { html, scriptHash: sha256(script), styleHash: sha256(style) };
}

/** Takes the picture of the documentation from a running broker. Returns the exit code. */
export function takePicture() {
  return spawnSync(BUN, [join(ROOT, "tools/dashboard_picture.mjs")], { cwd: ROOT, stdio: "inherit" }).status ?? 1;
}

/** Writes the module. Returns the exit code. */
export function buildDashboard() {
  const { html, scriptHash, styleHash } = packDashboard();
  const packed = gzipSync(html, { level: 9 });
  const lines = packed.toString("base64").match(new RegExp(`.{1,${COLUMNS}}`, "g"));
  writeFileSync(
    DASHBOARD_MODULE,
    `/** The page at \`/\`, made of \`dashboard/\` by \`npm run dashboard\`: do not edit it here. */

/** SHA-256 of its script and of its style, in base64. */
export const SCRIPT_SHA256 = "${scriptHash}";
export const STYLE_SHA256 = "${styleHash}";

/** The document, gzipped, in base64 with line breaks. */
export const DOCUMENT = \`
${lines.join("\n")}
\`;
`,
  );
  console.log(`${DASHBOARD_MODULE.slice(ROOT.length)}: ${packed.length} bytes gzipped`);
  return 0;
}
