/** The packed page is a file of the repository, so that a clone runs without a build step: it must be up to date. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { DOCUMENT } from "../../src/http/dashboard.generated.ts";
import { packDashboard } from "../../tools/dashboard.mjs";

test("src/http/dashboard.generated.ts is what `npm run dashboard` makes of dashboard/", () => {
  const packed = gunzipSync(Buffer.from(DOCUMENT, "base64")).toString();
  assert.ok(packed === packDashboard().html, "run `npm run dashboard`, and commit what it writes");
});
