import { startBroker } from "@sentinel-log/broker/testing";
import FakeTimers from "@sinonjs/fake-timers";
import { test } from "bun:test";
import { roundTrip, stopsUnderFakedTimers } from "./checks.cjs";

/** `node:http` needs the real `process.nextTick`, which Vitest and the runners of Bun and Node.js do not fake either. */
const FAKED = { toNotFake: ["nextTick"] };
let clock;

test("startBroker() round-trips a record", () => roundTrip(startBroker));
test("the broker stops with fake timers installed", () =>
  stopsUnderFakedTimers(startBroker, () => clock = FakeTimers.install(FAKED), () => clock.uninstall()));
