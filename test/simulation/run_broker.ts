import { ClientActor } from "./client_actor.ts";
import { heal, runFinalChecks } from "./final_checks.ts";
import { GroupActor } from "./group_actor.ts";
import { LeaseActor } from "./lease_actor.ts";
import { Nemesis } from "./nemesis.ts";
import { Violation } from "./observation.ts";
import type { World } from "./world.ts";

/** Runs a single-broker scenario: clients and faults, then the final checks. */
export async function runBroker(world: World): Promise<void> {
  const { configuration } = world;
  world.node.start();
  if (!await world.node.waitUntilUp(60_000)) throw new Violation("I52", "the broker did not start on an empty disk");
  const actors = Array.from({ length: configuration.clients }, (_, index) => new ClientActor(world, index));
  const members = Array.from({ length: configuration.groupMembers }, (_, index) => new GroupActor(world, index));
  const workers = Array.from({ length: configuration.leaseWorkers }, (_, index) => new LeaseActor(world, index));
  for (const actor of [...actors, ...members, ...workers, new Nemesis(world)]) world.spawn(() => actor.run());
  await world.endActorsAfter(configuration.durationMs, () => heal(world));
  await runFinalChecks(world, new ClientActor(world, actors.length));
  world.isDone = true;
}
