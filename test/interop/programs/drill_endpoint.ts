/** The push endpoint of the queue drill. A GET request returns what has happened since the previous one. */
import { Webhook } from "standardwebhooks";
import { receive } from "../../../adapters/web/client.ts";
import { DRILL_SECRET, type DrillEvent, type DrillJob, runDrillJob } from "./drill_jobs.ts";

export interface EndpointReport {
  readonly events: readonly DrillEvent[];
  /** Totals of the requests that the `standardwebhooks` package has accepted and rejected. */
  readonly verified: number;
  readonly rejected: number;
}

const events: DrillEvent[] = [];
const counts = { verified: 0, rejected: 0 };
const webhook = new Webhook(DRILL_SECRET);
const handler = receive<DrillJob>((job) => runDrillJob(job, events), { secret: DRILL_SECRET, onError() {} });

export default {
  async fetch(request: Request): Promise<Response> {
    if (request.method === "GET") return Response.json({ events: events.splice(0), ...counts });
    const body = await request.text();
    try {
      webhook.verify(body, Object.fromEntries(request.headers));
      counts.verified += 1;
    } catch {
      counts.rejected += 1;
    }
    return await handler(new Request(request, { body }));
  },
};
