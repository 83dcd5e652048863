/**
 * Runs the jobs that the broker pushes to it, so nothing has to poll. `receive` rejects requests that the broker has not
 * signed. A job can run twice, so its id deduplicates the receipt.
 */
import { env } from "node:process";
import { createClient, NonRetryable, receive } from "@sentinel-log/broker";

const log = createClient(env["SENTINEL_URL"]!, { token: env["SENTINEL_TOKEN"] });

export default {
  fetch: receive<{ total: number }>(async ({ id, data }) => {
    if (typeof data?.total !== "number") throw new NonRetryable("The order has no total");
    await log.produce("receipts", { value: `Paid ${data.total}`, dedupId: id });
  }, { secret: () => env["PUSH_SECRET"] }),
};
