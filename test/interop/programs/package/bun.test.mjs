import { startBroker } from "@sentinel-log/broker/testing";
import FakeTimers from "@sinonjs/fake-timers";
import { test } from "bun:test";
import { roundTrip, stopsUnderFakedTimers } from "./checks.cjs";

let clock;

test("startBroker() round-trips a record", () => roundTrip(startBroker));
test("the broker stops with fake timers installed", () =>
  stopsUnderFakedTimers(startBroker, () => clock = FakeTimers.install(), () => clock.uninstall()));
