/**
 * Processes the records that arrived since the last run. The consumer group tracks progress, so the next run picks up
 * whatever this one does not finish. The event's partition and offset form an idempotency key, which prevents duplicate
 * mails.
 *
 * Cloudflare calls `scheduled`. On other platforms, use `Deno.cron("mails", "* * * * *", sendMails)`,
 * `setInterval(sendMails, 60_000)`, or any scheduler that can call a URL.
 */
import { env } from "node:process";
import { createClient } from "@sentinel-log/broker";

const log = createClient(env["SENTINEL_URL"]!, { token: env["SENTINEL_TOKEN"] });

export async function sendMails(): Promise<number> {
  let count = 0;
  for await (const lease of log.consumeLeases("mailer", "events", { follow: false })) {
    for (const event of lease.records) {
      const idempotencyKey = `mail-${event.partition}-${event.offset}`;
      await log.produce("mails", { value: `Dear customer, ${event.text()}` }, { idempotencyKey });
      count += 1;
    }
    await lease.ack();
  }
  return count;
}

export default { scheduled: sendMails, fetch: async () => Response.json({ mails: await sendMails() }) };
