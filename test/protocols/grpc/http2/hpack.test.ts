import { deepEqual, equal, match, ok } from "node:assert/strict";
import { test } from "node:test";
import { decodeHex } from "../../../bytes/hex.ts";
import { encodeHeaders, type HeaderField, HpackReader } from "../../../../src/protocols/grpc/http2/hpack.ts";
import { isHttp2Error } from "../../../../src/protocols/grpc/http2/http2_frame.ts";

function read(reader: HpackReader, hex: string): string {
  const list = reader.read(decodeHex(hex.replaceAll(" ", ""))!);
  if (isHttp2Error(list)) return `${list.error}: ${list.detail}`;
  return list.fields.map((field) => field.join(": ")).join("\n");
}

const PLAIN = [
  ["8286 8441 0f77 7777 2e65 7861 6d70 6c65 2e63 6f6d", ":authority: www.example.com"],
  ["8286 84be 5808 6e6f 2d63 6163 6865", ":authority: www.example.com\ncache-control: no-cache"],
] as const;
const HUFFMAN = [
  ["8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff", PLAIN[0][1]],
  ["8286 84be 5886 a8eb 1064 9cbf", PLAIN[1][1]],
] as const;

test("HpackReader decodes the requests of RFC 7541, appendix C, with and without Huffman coding", () => {
  for (const requests of [PLAIN, HUFFMAN]) {
    const reader = new HpackReader(16_384);
    for (const [hex, fields] of requests) {
      equal(read(reader, hex), `:method: GET\n:scheme: http\n:path: /\n${fields}`);
    }
    const third = requests === PLAIN
      ? "8287 85bf 400a 6375 7374 6f6d 2d6b 6579 0c63 7573 746f 6d2d 7661 6c75 65"
      : "8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf";
    equal(
      read(reader, third),
      ":method: GET\n:scheme: https\n:path: /index.html\n:authority: www.example.com\ncustom-key: custom-value",
    );
  }
});

test("HpackReader decodes Huffman-coded digits and punctuation", () => {
  // RFC 7541, appendix C.6.1: a status, a date and a URL.
  equal(
    read(
      new HpackReader(16_384),
      "4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504 0b81 66e0 82a6 2d1b ff6e " +
        "919d 29ad 1718 63c7 8f0b 97c8 e9ae 82ae 43d3",
    ),
    ":status: 302\ncache-control: private\ndate: Mon, 21 Oct 2013 20:13:21 GMT\nlocation: https://www.example.com",
  );
});

test("encodeHeaders round-trips through HpackReader, including long values", () => {
  const fields: HeaderField[] = [[":status", "200"], ["grpc-status", "0"], ["grpc-message", "x".repeat(300)], [
    "a",
    "",
  ]];
  const list = new HpackReader(16_384).read(encodeHeaders(fields));
  ok(!isHttp2Error(list));
  deepEqual(list.fields, fields);
});

test("HpackReader rejects truncated input, invalid indexes, invalid Huffman codes and bad table size updates", () => {
  const invalid: readonly (readonly [string, RegExp])[] = [
    ["80", /table index 0/],
    ["be", /table index 62/],
    ["ffffffffffff7f", /truncated or too long/],
    ["400a6375", /truncated/],
    ["0085ffffffffff00", /Invalid Huffman encoding/],
    ["008100 00", /Invalid Huffman encoding/],
    ["3fe21f", /4097 exceeds 4096/],
    ["823f00", /after a header field/],
  ];
  for (const [hex, expected] of invalid) match(read(new HpackReader(16_384), hex), expected, hex);
});

test("HpackReader drops fields beyond its size limit but still updates the dynamic table", () => {
  const reader = new HpackReader(100);
  // Add a 4,000-byte field to the table, then reference it 1,000 times with one byte each.
  const block = Uint8Array.from([
    0x40,
    1,
    0x61,
    0x7f,
    0xa1,
    0x1e,
    ...new Uint8Array(4_000).fill(0x62),
    ...new Uint8Array(1_000).fill(0xbe),
  ]);
  const list = reader.read(block);
  ok(!isHttp2Error(list));
  equal(list.fields.length, 0);
  equal(list.sizeBytes, 1_001 * 4_033);
  const next = reader.read(Uint8Array.of(0xbe));
  equal(isHttp2Error(next) ? 0 : next.sizeBytes, 4_033);
});
