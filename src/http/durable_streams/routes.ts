/** The routes of the Durable Streams protocol, version 1.0 (https://github.com/durable-streams/durable-streams). */
import type { Route } from "../routes.ts";
import { readStream } from "./read_routes.ts";
import { STREAM_ROOT } from "./stream_headers.ts";
import { appendToStream, createStream, deleteStream } from "./write_routes.ts";

const STREAM = { path: `${STREAM_ROOT}:stream`, matchesSubpaths: true } as const;

export const DURABLE_STREAM_ROUTES: readonly Route[] = [
  {
    method: "PUT",
    ...STREAM,
    operationId: "createStream",
    summary: "Create or fork a durable stream",
    body: "any",
    bodyOptional: true,
    bodyAcl: ["create", "stream"],
    responses: { 200: null, 201: null },
    handle: createStream,
  },
  {
    method: "POST",
    ...STREAM,
    operationId: "appendToStream",
    summary: "Append to a durable stream, or close it",
    body: "any",
    bodyOptional: true,
    bodyAcl: ["write", "stream"],
    responses: { 200: null, 204: null },
    handle: appendToStream,
  },
  {
    method: "GET",
    ...STREAM,
    operationId: "readStream",
    summary: "Read or follow a durable stream",
    acceptsUrlToken: true,
    responses: { 200: "*/*", 204: null, 304: null },
    handle: readStream,
  },
  {
    method: "DELETE",
    ...STREAM,
    operationId: "deleteStream",
    summary: "Delete a durable stream",
    responses: { 204: null },
    handle: deleteStream,
  },
];
