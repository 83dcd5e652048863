/** The jobs of the queue drill and their handler, which runs both in a polling worker and in workerd. */
import type { Job } from "../../../adapters/web/client.ts";

export const DRILL_SECRET = `whsec_${btoa("the secret of the queue drill")}`;
const SLOW_MS = 300;

export interface DrillJob {
  readonly number: number;
  /** A `flaky` job fails its first attempt, and a `poisoned` one every attempt. */
  readonly kind: "plain" | "delayed" | "slow" | "flaky" | "poisoned";
  /** The job must not start before this time. */
  readonly dueMs: number;
}

export interface DrillEvent {
  readonly type: "start" | "done";
  readonly number: number;
  readonly attempt: number;
  readonly isEarly: boolean;
}

export async function runDrillJob({ data, attempt }: Job<DrillJob>, events: DrillEvent[]): Promise<void> {
  const { number, kind, dueMs } = data;
  const event = { number, attempt, isEarly: Date.now() < dueMs };
  events.push({ type: "start", ...event });
  if (kind === "slow") await new Promise((resolve) => setTimeout(resolve, SLOW_MS));
  if (kind === "poisoned" || kind === "flaky" && attempt === 1) throw new Error(`Job ${number} is ${kind}`);
  events.push({ type: "done", ...event });
}
