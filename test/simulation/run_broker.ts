import { ClientActor } from "./client_actor.ts";
import { finish, heal } from "./final_checks.ts";
import { GroupActor } from "./group_actor.ts";
import { LeaseActor } from "./lease_actor.ts";
import { Nemesis } from "./nemesis.ts";
import { Violation } from "./observation.ts";
import type { World } from "./world.ts";

/** The life of one broker: clients and faults, then the finale. */
export async function playBroker(world: World): Promise<void> {
  const { configuration } = world;
  world.node.start();
  if (!await world.node.isUp(60_000)) throw new Violation("I52", "the broker does not start on an empty disk");
  const actors = Array.from({ length: configuration.clients }, (_, index) => new ClientActor(world, index));
  const members = Array.from({ length: configuration.groupMembers }, (_, index) => new GroupActor(world, index));
  const workers = Array.from({ length: configuration.leaseWorkers }, (_, index) => new LeaseActor(world, index));
  for (const actor of [...actors, ...members, ...workers, new Nemesis(world)]) world.begin(() => actor.run());
  await world.endActorsAfter(configuration.durationMs, () => heal(world));
  await finish(world, new ClientActor(world, actors.length));
  world.isDone = true;
}
