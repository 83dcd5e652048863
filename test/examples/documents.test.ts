/** Verifies the code examples in the documentation, each against its own broker. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startBroker } from "../client/http/client_fixture.ts";
import { examplesOf, loadExample, runExample } from "./run_example.ts";

test("docs/client.md examples print the output shown in their comments", async () => {
  const examples = await examplesOf("docs/client.md");
  assert.equal(examples.length, 8);
  for (const example of examples) {
    await using broker = await startBroker();
    await runExample(example, broker.http);
  }
});

test("README edge function example produces a record", async () => {
  await using broker = await startBroker();
  const [example] = await examplesOf("README.md", "From an edge function");
  const { default: worker } = await loadExample(example!, broker.http);
  const { fetch } = worker as { fetch(request: Request): Promise<Response> };
  const response = await fetch(new Request("https://edge.example/", { method: "POST", body: "one" }));
  assert.deepEqual(await response.json(), { partition: 0, offset: 0 });
});

test("README embedded broker example prints the record", async () => {
  const [example] = await examplesOf("README.md", "In a test");
  await runExample(example!, "");
});
