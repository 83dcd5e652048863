/** Verifies that the dashboard bundle is up to date. It is checked in so that a clone runs without a build step. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { DOCUMENT } from "../../src/http/dashboard.generated.ts";
import { packDashboard } from "../../tools/dashboard.mjs";

test("src/http/dashboard.generated.ts matches the sources in dashboard/", () => {
  const packed = gunzipSync(Buffer.from(DOCUMENT, "base64")).toString();
  assert.ok(packed === packDashboard().html, "the bundle is outdated: run `npm run dashboard` and commit the result");
});
