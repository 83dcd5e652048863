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

test("docs/queues.md examples print the output shown in their comments", async () => {
  for (const heading of ["Quick start", "Retries and dead letters"]) {
    await using broker = await startBroker();
    await runExample((await examplesOf("docs/queues.md", heading))[0]!, broker.http);
  }
});

test("docs/transactions.md example writes its job's output", async () => {
  await using broker = await startBroker();
  await runExample((await examplesOf("docs/transactions.md", "Transactions over HTTP"))[0]!, broker.http);
});

test("README queue example processes its job, and stops on SIGTERM", async () => {
  await using broker = await startBroker();
  const [example] = await examplesOf("README.md", "As a job queue");
  // Stands in for a signal that arrives after the job is finished.
  const harness = `let stop; const process = { once: (_, listener) => stop = listener };
    ${example}
    for (let depth; depth = await mails.depth(), depth.ready + depth.inFlight > 0;);
    await stop();`;
  await runExample(harness, broker.http);
});
