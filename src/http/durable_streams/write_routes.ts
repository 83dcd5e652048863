/** `PUT`, `POST` and `DELETE` of a durable stream. */
import { SentinelError } from "../../base/errors.ts";
import type { AppendRequest } from "../../coordinator/streams/types.ts";
import { commonHeaders, type Exchange } from "../exchange.ts";
import type { HttpAppContext, PathParameters } from "../http_app_context.ts";
import { documentFormat } from "../media_types.ts";
import { problemResponse } from "../problem.ts";
import { readBody } from "../request_body.ts";
import { closesStream, endHeaders, expiryOf, forkOf, producerOf, storedHeader } from "./stream_headers.ts";

export async function createStream(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const { headers, url } = exchange.request;
  const body = await readBody(app, exchange);
  const contentType = storedHeader(headers, "Content-Type");
  const request = { ...expiryOf(headers), contentType, body, closes: closesStream(headers), fork: forkOf(headers) };
  const stream = await app.broker.streams.create(path["stream"]!, request);
  return respondEmpty(exchange, stream.isCreated ? 201 : 200, {
    "content-type": stream.contentType,
    ...endHeaders(stream),
    ...(stream.isCreated ? { location: url.split("?", 1)[0]! } : {}),
  });
}

export async function appendToStream(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const name = path["stream"]!;
  const body = await readBody(app, exchange);
  let request: AppendRequest;
  try {
    request = appendRequestOf(exchange.request.headers, body);
  } catch (thrown) {
    // The protocol reports a missing stream before a malformed request.
    await app.broker.streams.describe(name);
    throw thrown;
  }
  try {
    const result = await app.broker.streams.append(name, request);
    const { producer, hasAppended } = result;
    return respondEmpty(exchange, producer !== null && hasAppended ? 200 : 204, {
      ...endHeaders(result),
      ...(producer === null ? {} : { "producer-epoch": `${producer.epoch}`, "producer-seq": `${producer.seq}` }),
    });
  } catch (thrown) {
    const headers = thrown instanceof SentinelError ? rejectionHeaders(thrown) : null;
    if (headers === null) throw thrown;
    const format = documentFormat(exchange.accepted);
    return problemResponse(thrown as SentinelError, { id: exchange.id, format }, headers);
  }
}

export async function deleteStream(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  await app.broker.streams.delete(path["stream"]!);
  return respondEmpty(exchange, 204, {});
}

export function respondEmpty(exchange: Exchange, status: number, headers: Record<string, string>): Response {
  return new Response(null, { status, headers: { ...commonHeaders(exchange), ...headers } });
}

function appendRequestOf(headers: Headers, body: Uint8Array): AppendRequest {
  const [contentType, closes] = [storedHeader(headers, "Content-Type"), closesStream(headers)];
  if (body.length === 0 && !closes) {
    throw new SentinelError(
      "invalid_request",
      "The body is empty. Send data, or Stream-Closed: true to close the stream",
    );
  }
  if (body.length > 0 && contentType === null) {
    throw new SentinelError("invalid_request", "An append requires a Content-Type that matches the stream's");
  }
  return { contentType, body, closes, producer: producerOf(headers), streamSeq: storedHeader(headers, "Stream-Seq") };
}

/** The headers with which a writer recovers from a rejection, or null if there are none. */
function rejectionHeaders({ code, details }: SentinelError): Record<string, string> | null {
  if (code === "stream_closed") return endHeaders({ end: Number(details["end"]), isClosed: true });
  if (code === "stream_producer_fenced") return { "producer-epoch": `${details["epoch"]}` };
  if (code !== "out_of_order_sequence") return null;
  return { "producer-expected-seq": `${details["expectedSeq"]}`, "producer-received-seq": `${details["receivedSeq"]}` };
}
