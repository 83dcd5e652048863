import assert from "node:assert/strict";
import { test } from "node:test";
import { concatBytes } from "../../src/bytes/concat.ts";
import { HttpResponseParser } from "../../bench/http_responses.ts";

const bytesOf = (text: string) => new TextEncoder().encode(text);
const RESPONSE = bytesOf("HTTP/1.1 200 OK\r\nContent-Length: 5\r\nDate: x\r\n\r\nhello");
const CHUNKED = bytesOf("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nhel\r\n2\r\nlo\r\n0\r\n\r\n");

test("HttpResponseParser parses a response that is split at any byte", () => {
  for (const response of [RESPONSE, CHUNKED]) {
    for (let split = 1; split < response.length; split++) {
      const parser = new HttpResponseParser({ keepsBody: true });
      assert.equal(parser.push(response.slice(0, split)), null);
      assert.deepEqual(parser.push(response.slice(split)), { status: 200, bodyBytes: 5 });
      assert.equal(new TextDecoder().decode(concatBytes(parser.body)), "hello");
    }
  }
});

test("HttpResponseParser parses consecutive responses with and without a body", () => {
  const parser = new HttpResponseParser({ keepsBody: true });
  assert.deepEqual(parser.push(RESPONSE), { status: 200, bodyBytes: 5 });
  assert.deepEqual(parser.push(bytesOf("HTTP/1.1 503 No\r\ncontent-length: 0\r\n\r\n")), {
    status: 503,
    bodyBytes: 0,
  });
  assert.equal(concatBytes(parser.body).length, 0);
  assert.deepEqual(parser.push(RESPONSE), { status: 200, bodyBytes: 5 });
});

test("HttpResponseParser rejects a missing length, another protocol, trailing bytes and oversized headers", () => {
  assert.throws(
    () => new HttpResponseParser().push(bytesOf("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n")),
    /content length or chunked encoding/,
  );
  assert.throws(
    () => new HttpResponseParser().push(bytesOf("ICY 200 OK\r\ncontent-length: 0\r\n\r\n")),
    /content length or chunked encoding/,
  );
  assert.throws(
    () => new HttpResponseParser().push(bytesOf("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\nab")),
    /after the end of the response/,
  );
  assert.throws(() => new HttpResponseParser().push(new Uint8Array(17_000)), /headers exceed/);
});
