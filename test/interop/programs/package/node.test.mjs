import { createRequire } from "node:module";
import { mock, test } from "node:test";
import { startBroker } from "@sentinel-log/broker/testing";
import { roundTrip, stopsUnderFakedTimers } from "./checks.cjs";

test("startBroker() round-trips a record", () => roundTrip(startBroker));
test("startBroker() round-trips a record when loaded from CommonJS", () =>
  roundTrip(createRequire(import.meta.url)("@sentinel-log/broker/testing").startBroker));
test("the broker stops with fake timers installed", () =>
  stopsUnderFakedTimers(startBroker, () => mock.timers.enable(), () => mock.timers.reset()));
