import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { KAFKA_HANDLERS } from "../../../src/protocols/kafka/handlers.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { randomStruct } from "../../schema/random_value.ts";
import { openKafka } from "./kafka_fixture.ts";

const REQUESTS_PER_VERSION = 4;

test("every API version handles random requests with a well-formed response and no internal error", async () => {
  const random = new SeededRandom(4711);
  for (const { api, versions } of KAFKA_HANDLERS) {
    await using kafka = await openKafka();
    // Random requests use this topic name.
    await kafka.broker.createTopic("orders", { partitions: 3 });
    for (let version = versions.min; version <= versions.max; version += 1) {
      for (let round = 0; round < REQUESTS_PER_VERSION; round += 1) {
        const request = randomStruct(random, api.request.fields, { version });
        // The manual clock does not advance, so a wait would never end.
        if ("maxWaitMs" in request) request["maxWaitMs"] = 0;
        // With acks=0, a failure would close the connection.
        if ("acks" in request) request["acks"] = -1;
        try {
          await kafka.call(api, version, request as never);
        } catch (thrown) {
          if (!(thrown instanceof SentinelError)) throw thrown;
          // The broker closed the connection instead of responding.
          equal(thrown.code, "invalid_request");
          kafka.reconnect();
        }
        deepEqual(kafka.internalErrors, [], `${api.name} v${version}`);
        kafka.session.endWaits();
      }
    }
  }
});
