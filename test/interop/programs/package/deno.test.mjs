import { startBroker } from "@sentinel-log/broker/testing";
import { roundTrip } from "./checks.cjs";

Deno.test("startBroker() round-trips a record", () => roundTrip(startBroker));
