/** Calls the HTTP API of a cluster node without sockets. */
import { createHttpApp } from "../../src/http/app.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { currentPlatform } from "../adapters/current.ts";
import { requestContext } from "../http/request_context.ts";
import type { Json } from "../http/test_app.ts";

export interface HttpApi {
  readonly call: (method: string, path: string, body?: unknown, headers?: HeadersInit) => Promise<Response>;
  /** Returns the parsed response body. Throws on an error status. */
  readonly json: (method: string, path: string, body?: unknown) => Promise<Json>;
}

export function httpApi(broker: Broker): HttpApi {
  const platform = currentPlatform({ memory: true });
  const app = createHttpApp({
    ...platform,
    broker: broker.routed,
    onInternalError: (_, thrown) => console.error(thrown),
  });
  const call: HttpApi["call"] = (method, path, body, headers) => {
    const sent = body === undefined ? {} : { body: JSON.stringify(body) };
    const request = new Request(`http://localhost:8080${path}`, { method, headers: new Headers(headers), ...sent });
    if (body !== undefined) request.headers.set("content-type", "application/json");
    return app.handle(request, requestContext(request));
  };
  const json = async (method: string, path: string, body?: unknown): Promise<Json> => {
    const response = await call(method, path, body);
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text === "" ? null : JSON.parse(text);
  };
  return { call, json };
}
