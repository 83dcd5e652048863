import { LIMITS } from "../base/limits.ts";
import type { ClusterView } from "../cluster/cluster_view.ts";
import type { Replica } from "../cluster/replica.ts";
import type { Clock } from "../platform/clock.ts";

/** Resolves when each partition has a leader that is known here, or after `timeoutMs` without. */
export async function whenAllLed(
  replicas: readonly Replica[],
  view: ClusterView,
  clock: Clock,
  timeoutMs: number = LIMITS.topicLeadersMsMax,
): Promise<void> {
  const isLed = (): boolean => replicas.every(({ leader }) => leader !== null);
  if (isLed()) return;
  await new Promise<void>((resolve) => {
    const end = (): void => {
      cancel();
      view.onChange.delete(look);
      for (const replica of replicas) replica.onRole.delete(look);
      resolve();
    };
    const look = (): void => {
      if (isLed()) end();
    };
    const cancel = clock.after(timeoutMs, end);
    view.onChange.add(look);
    for (const replica of replicas) replica.onRole.add(look);
  });
}
