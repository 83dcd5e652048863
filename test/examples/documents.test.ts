/** The examples of the documents, against a broker of their own each. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startBroker } from "../client/http/client_fixture.ts";
import { examplesOf, loadExample, runExample } from "./run_example.ts";

test("the examples of docs/client.md print what they say", async () => {
  const examples = await examplesOf("docs/client.md");
  assert.equal(examples.length, 7);
  for (const example of examples) {
    await using broker = await startBroker();
    await runExample(example, broker.http);
  }
});

test("the README's edge functions store a click and answer it, as they stand there", async () => {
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
