import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { SETTINGS, settingsWith } from "../../src/base/settings.ts";

test("settingsWith() gives an embedded broker the command-line defaults", () => {
  deepEqual(settingsWith({ port: 1 }), SETTINGS.parse({ port: 1 }));
});
