import { startBroker } from "@sentinel-log/broker/testing";
import { test, vi } from "vitest";
import { roundTrip, stopsUnderFakedTimers } from "./checks.cjs";

test("startBroker() round-trips a record", () => roundTrip(startBroker));
test("the broker stops with fake timers installed", () =>
  stopsUnderFakedTimers(startBroker, () => vi.useFakeTimers(), () => vi.useRealTimers()));
