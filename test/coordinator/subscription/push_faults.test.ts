/** Runs a push subscription on three nodes through crashes, a failing endpoint and a rebinding resolver. */
import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { bySize } from "../../test_size.ts";
import { ALLOWED, DENIED, jobsOf, PUSH_ALLOWED, PushFixture } from "./push_fixture.ts";
import { httpResponse } from "./scripted_endpoint.ts";

const LIST = "a:9092,b:9092,c:9092";
const [ROUNDS, KEYS] = [4, ["p", "q", "r", "s", "t"]];

/** Each of these means that the job has not been processed. Null closes the connection. */
const FAILURES = [
  httpResponse(500),
  httpResponse(207, '{"failed":[{"id":"unknown"}]}'),
  httpResponse(207, '{"failed":'),
  httpResponse(307, "", `location: http://${DENIED}/\r\n`),
  httpResponse(503, "", "retry-after: 1\r\n"),
  null,
];

async function run(seed: number): Promise<void> {
  const world = await PushFixture.create(seed);
  const random = new SimulatedRandom(seed).stream("endpoint");
  const nodes = Object.values(await world.bootstrap(LIST, PUSH_ALLOWED)).slice(1);
  world.node = nodes[0]!;
  let isFaulty = true;
  const violations: string[] = [];
  const done = new Set<string>();
  let running = 0;
  world.networks.dns.set("app.example", () => isFaulty && random.chance(1, 3) ? [DENIED] : [ALLOWED]);
  world.endpoint.respond = async (request) => {
    const { value, key } = jobsOf(request)[0]!;
    const round = Number(value.split(":")[1]);
    if (round > 0 && !done.has(`${key}:${round - 1}`)) violations.push(`${value} overtook its predecessor`);
    if (++running > 3) violations.push("more than 3 concurrent requests");
    await world.sleep(random.below(800));
    running -= 1;
    if (isFaulty && random.chance(1, 2)) return FAILURES[random.below(FAILURES.length)]!;
    done.add(value);
    return httpResponse(200, "", random.chance(1, 2) ? "connection: close\r\n" : "");
  };
  await world.configure({ concurrency: 3, timeoutMs: 1_000 }, { ordering: "key", maxAttempts: null });
  for (let round = 0; round < ROUNDS; round++) {
    await world.enqueue(...KEYS.map((key) => `${key}:${round}`));
    await world.pass(random.below(2_000));
    const coordinator = world.node.broker.groups.coordinatorOf("workers");
    const at = (coordinator ?? 1) - 1;
    const disk = world.crash(nodes[at]!);
    await world.pass(random.below(2_000));
    world.node = nodes[at] = await world.serve(nodes[at]!.name, LIST, disk, PUSH_ALLOWED);
  }
  isFaulty = false;
  equal(await world.drained(), 0);
  deepEqual([violations, done.size, world.victim.connections.length], [[], ROUNDS * KEYS.length, 0], `seed ${seed}`);
}

test("push delivers every job in key order, within its concurrency, and never to a denied address", async () => {
  for (let seed = 1; seed <= bySize(1, 8, 300); seed++) await run(seed);
});
