/**
 * Processes the sign-ups that arrived since the last run. The queue tracks progress, so the next run picks up whatever this
 * one does not finish. A job can run twice, so its id deduplicates the mail.
 *
 * Cloudflare calls `scheduled`. On other platforms, use `Deno.cron("mails", "* * * * *", sendMails)`,
 * `setInterval(sendMails, 60_000)`, or any scheduler that can call a URL.
 */
import { env } from "node:process";
import { createClient } from "@sentinel-log/broker";

const log = createClient(env["SENTINEL_URL"]!, { token: env["SENTINEL_TOKEN"] });
const signups = log.queue<{ name: string }>("signups", { group: "mailer" });

export async function sendMails(): Promise<number> {
  let count = 0;
  const worker = signups.work(async (job) => {
    await log.produce("mails", { value: `Welcome, ${job.data.name}`, dedupId: job.id });
    count += 1;
  }, { concurrency: 5, drain: true, signal: AbortSignal.timeout(30_000) }); // Stops before the next run starts.
  await worker.done;
  return count;
}

export default { scheduled: sendMails, fetch: async () => Response.json({ mails: await sendMails() }) };
