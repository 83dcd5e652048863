/** A Kafka session over an in-memory broker with a manual clock. */
import { equal } from "node:assert/strict";
import type { Broker } from "../../../../src/broker/broker.ts";
import type { BrokerApi } from "../../../../src/broker/broker_api.ts";
import type { NodeId } from "../../../../src/base/ids.ts";
import type { Settings } from "../../../../src/base/settings.ts";
import { concatBytes } from "../../../../src/bytes/concat.ts";
import type { Clock } from "../../../../src/platform/clock.ts";
import { HandlerRegistry } from "../../../../src/protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../../../../src/protocols/kafka/handlers.ts";
import { KafkaSession } from "../../../../src/protocols/kafka/kafka_session.ts";
import type { KafkaApi } from "../../../../src/protocols/kafka/wire/api.ts";
import type { AnySchema, MessageInput, MessageValue } from "../../../../src/schema/message_schema.ts";
import { SchemaReader } from "../../../../src/schema/schema_reader.ts";
import { openBroker } from "../../../broker/broker_fixture.ts";
import { ManualClock } from "../../../manual_clock.ts";
import type { FaultyDisk } from "../../../storage/faulty_disk.ts";
import { requestFrame } from "../request_frame.ts";

/** Sends a request and decodes the response. Rejects if the broker closes the connection. */
export type KafkaCall = <Q extends AnySchema, A extends AnySchema>(
  api: KafkaApi<Q, A>,
  version: number,
  request: MessageInput<Q>,
) => Promise<MessageValue<A>>;

export interface AdminSession extends AsyncDisposable {
  readonly broker: Broker;
  readonly disk: FaultyDisk;
  readonly clock: ManualClock;
  /** Internal errors, which indicate bugs in the broker. */
  readonly internal: string[];
  readonly call: KafkaCall;
}

export async function openAdminSession(
  options: Partial<Settings> = {},
  disk?: FaultyDisk,
): Promise<AdminSession> {
  const clock = new ManualClock();
  const opened = await openBroker(options, disk, clock);
  const internal: string[] = [];
  return {
    broker: opened.broker,
    disk: opened.disk,
    clock,
    internal,
    call: sessionOf(opened.broker, 1, clock, internal),
    [Symbol.asyncDispose]: () => opened[Symbol.asyncDispose](),
  };
}

/** Opens a connection to `broker`, which is node `nodeId`. */
export function sessionOf(broker: BrokerApi, nodeId: NodeId, clock: Clock, internal: string[]): KafkaCall {
  const services = {
    broker,
    clock,
    nodeId,
    onInternalError: (error: Error) => void internal.push(String(error.cause)),
  };
  const session = new KafkaSession(services, new HandlerRegistry(KAFKA_HANDLERS), "127.0.0.1:5");
  return async (api, version, request) => {
    const slices = await session.handle(requestFrame(api, version, request).subarray(4));
    const bytes = concatBytes([...slices!]).subarray(4 + (api.response.isFlexible(version) ? 5 : 4));
    const reader = new SchemaReader(bytes);
    const response = api.response.read(reader, version);
    equal(reader.error, null);
    equal(reader.left, 0);
    return response as never;
  };
}
