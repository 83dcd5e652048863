import assert from "node:assert/strict";
import { test } from "node:test";
import { type Exchange, respondJson } from "../../src/http/exchange.ts";

const respondTo = (id: string) => respondJson({ id } as Exchange, 200, "{}");

test("respondJson() gives each response headers of its own", () => {
  const [first, second] = [respondTo("a"), respondTo("b")];
  second.headers.set("connection", "close");
  const third = respondTo("c");
  assert.deepEqual([first, second, third].map(({ headers }) => headers.get("x-request-id")), ["a", "b", "c"]);
  assert.deepEqual([first, third].map(({ headers }) => headers.get("connection")), [null, null]);
});
