/** Verifies the code examples in the documentation, each against its own broker. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startBroker } from "../client/http/client_fixture.ts";
import { examplesOf, loadExample, runExample } from "./run_example.ts";

test("docs/client.md examples print the output shown in their comments", async () => {
  const examples = await examplesOf("docs/client.md");
  assert.equal(examples.length, 7);
  for (const example of examples) {
    await using broker = await startBroker();
    await runExample(example, broker.http);
  }
});

test("README edge function examples produce and consume a record", async () => {
  await using broker = await startBroker();
  const [produce, consume] = await Promise.all(
    (await examplesOf("README.md", "From an edge function")).map(async (code) => {
      assert.ok(code.trimEnd().split("\n").length <= 12);
      const { default: worker } = await loadExample(code, broker.http);
      const { fetch } = worker as { fetch(request: Request): Promise<Response> };
      return async (query: string, body?: string): Promise<Record<string, unknown>> => {
        const init = body === undefined ? {} : { method: "POST", body };
        return await (await fetch(new Request(`https://edge.example/${query}`, init))).json();
      };
    }),
  );
  assert.deepEqual(await produce!("", "one"), { partition: 0, offset: 0 });
  const first = await consume!("");
  assert.deepEqual(first["clicks"], ["one"]);
  const next = consume!(`?cursor=${first["cursor"]}`);
  assert.deepEqual(await produce!("", "two"), { partition: 0, offset: 1 });
  assert.deepEqual((await next)["clicks"], ["two"]);
});
