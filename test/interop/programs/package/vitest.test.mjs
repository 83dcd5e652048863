import { ClientError } from "@sentinel-log/broker";
import { startBroker } from "@sentinel-log/broker/testing";
import { expect, test, vi } from "vitest";
import { roundTrip, stopsUnderFakedTimers } from "./checks.cjs";

test("startBroker() round-trips a record", () => roundTrip(startBroker));
test("the broker stops with fake timers installed", () =>
  stopsUnderFakedTimers(startBroker, () => vi.useFakeTimers(), () => vi.useRealTimers()));
test("broker.client throws the ClientError of the main entry point", async () => {
  const broker = await startBroker({ tokens: {} });
  await expect(broker.client.read("missing")).rejects.toBeInstanceOf(ClientError).finally(broker.stop);
});
