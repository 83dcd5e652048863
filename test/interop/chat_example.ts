/** Runs `deploy/workers/chat.ts` in workerd and Chromium, and interrupts a response with a reload and a broker crash. */
import { equal } from "node:assert/strict";
import { join } from "node:path";
import process from "node:process";
import { startBroker } from "../clients/broker_process.mjs";
import { findChromium, openPage } from "./chromium.mjs";
import { startWorkerd } from "./workerd.ts";

const QUESTION = Array.from({ length: 40 }, (_, at) => `w${at}`).join(" ");

export async function checkChatPage(folder: string): Promise<void> {
  const chromium = findChromium();
  const dataPath = join(folder, "chat-data");
  let broker = await startBroker("bun", { dataPath });
  await using _broker = { [Symbol.asyncDispose]: () => broker.stop() };
  using workerd = await startWorkerd(folder, ["deploy/workers/chat.ts"], broker.http);
  const page = await openPage(chromium, workerd.url("chat"));
  await using _page = { [Symbol.asyncDispose]: () => page.close() };
  await page.until("window.form?.onsubmit");
  await page.run(`question.value = "${QUESTION}"; form.requestSubmit()`);
  await page.until("reply.textContent !== ''");
  process.kill(broker.processId!, "SIGKILL");
  equal(await page.run("window.isOld = true, reply.ariaBusy"), "true", "The response ended before the crash");
  await page.send("Page.reload");
  await broker.stop().catch(() => {});
  broker = await startBroker("bun", { dataPath, args: ["--http-port", new URL(broker.http).port] });
  await page.until("!window.isOld && window.reply?.ariaBusy === 'false'");
  equal(await page.run("reply.textContent"), `You asked: ${QUESTION}`);
}
