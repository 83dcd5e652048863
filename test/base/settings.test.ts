import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { SETTINGS, settingsWith } from "../../src/base/settings.ts";

test("settingsWith() uses the same defaults as the command line", () => {
  deepEqual(settingsWith({ port: 1 }), SETTINGS.parse({ port: 1 }));
});
