import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { SETTINGS, settingsWith } from "../../src/base/settings.ts";

test("a broker inside another program has the defaults of the command line", () => {
  deepEqual(settingsWith({ port: 1 }), SETTINGS.parse({ port: 1 }));
});
