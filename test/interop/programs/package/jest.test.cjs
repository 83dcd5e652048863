const { startBroker } = require("@sentinel-log/broker/testing");
const { roundTrip, stopsUnderFakedTimers } = require("./checks.cjs");

test("startBroker() round-trips a record", () => roundTrip(startBroker));
test("the broker stops with fake timers installed", () =>
  stopsUnderFakedTimers(startBroker, () => jest.useFakeTimers(), () => jest.useRealTimers()));
