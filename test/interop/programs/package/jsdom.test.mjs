// @vitest-environment jsdom
// jsdom replaces the global Uint8Array, so the arrays that Node.js returns are no longer instances of it.
import { startBroker } from "@sentinel-log/broker/testing";
import { test } from "vitest";
import { roundTrip } from "./checks.cjs";

test("startBroker() round-trips a record under jsdom", () => roundTrip(startBroker));
