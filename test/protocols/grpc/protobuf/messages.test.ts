import { deepEqual, equal, match, ok } from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { decodeHex, encodeHex } from "../../../bytes/hex.ts";
import {
  type Field,
  isEnum,
  isMessage,
  many,
  maybe,
  message,
  one,
} from "../../../../src/protocols/grpc/protobuf/message_type.ts";
import { isMessageError, readMessage } from "../../../../src/protocols/grpc/protobuf/read_message.ts";
import { messageBytes } from "../../../../src/protocols/grpc/protobuf/write_message.ts";
import { SENTINEL_FILE } from "../../../../src/protocols/grpc/sentinel_proto.ts";

const INNER = message("Inner", { name: one(1, "string") });
const ALL = message("All", {
  number: one(1, "int32"),
  large: one(2, "int64"),
  is: one(3, "bool"),
  text: one(4, "string"),
  bytes: one(5, "bytes"),
  inner: maybe(6, INNER),
  numbers: many(7, "int32"),
  texts: many(8, "string"),
  present: maybe(9, "string", "choice"),
});

test("messageBytes matches the Protocol Buffers encoding examples and round-trips through readMessage", () => {
  // From the encoding guide: 150 in field 1, the string "testing", and a negative int32, which takes ten bytes.
  equal(encodeHex(messageBytes(ALL, { number: 150 })), "089601");
  equal(encodeHex(messageBytes(ALL, { text: "testing" })), "220774657374696e67");
  equal(encodeHex(messageBytes(ALL, { number: -2 })), "08feffffffffffffffff01");
  equal(encodeHex(messageBytes(ALL, { numbers: [3, 270, 86942] })), "3a06038e029ea705");
  equal(encodeHex(messageBytes(ALL, { number: 0, text: "", large: 0n, texts: [] })), "");
  equal(encodeHex(messageBytes(ALL, { present: "" })), "4a00");
  const value = {
    number: -7,
    large: 1_765_990_000_123_000_000n,
    is: true,
    text: "grün",
    bytes: Uint8Array.of(0, 255),
    inner: { name: "x" },
    numbers: [1, -1],
    texts: ["", "b"],
    present: "",
  };
  deepEqual(readMessage(ALL, messageBytes(ALL, value), 10), value);
});

test("readMessage applies defaults, skips unknown fields and accepts unpacked repeated numbers", () => {
  const read = readMessage(
    ALL,
    decodeHex("3801" + "3802" + "a00605" + "a206026162" + "a50600000000" + "a1060000000000000000")!,
    10,
  );
  ok(!isMessageError(read));
  deepEqual([read.numbers, read.number, read.large, read.text, read.inner, read.present], [
    [1, 2],
    0,
    0n,
    "",
    undefined,
    undefined,
  ]);
});

test("readMessage rejects truncated input, groups, overlong varints and too many items", () => {
  const invalid: readonly (readonly [string, RegExp])[] = [
    ["08", /Expected 1 bytes but only 0 remain/],
    ["2205", /Expected 5 bytes but only 0 remain/],
    ["0b", /wire type 3/],
    ["08ffffffffffffffffffff01", /exceeds 64 bits/],
    ["2201ff", /Invalid UTF-8/],
    ["320322026162", /Inner/],
    ["420042004200", /More than 2 items/],
    ["3a03010101", /More than 2 items/],
  ];
  for (const [hex, expected] of invalid) {
    const read = readMessage(ALL, decodeHex(hex)!, 2);
    match(isMessageError(read) ? read.decodeError : "a message", expected, hex);
  }
  ok(!isMessageError(readMessage(ALL, decodeHex("42004200")!, 2)));
});

test("proto/sentinel.proto matches the declarations in sentinel_proto.ts", () => {
  const text = readFileSync(new URL("../../../../proto/sentinel.proto", import.meta.url), "utf8")
    .replace(/\/\/.*$/gm, "").replace(/\s+/g, " ");
  const declared: string[] = [];
  for (const type of SENTINEL_FILE.types) {
    if (isEnum(type)) {
      const values = Object.entries(type.values).map(([name, number]) => `${name} = ${number};`).join(" ");
      declared.push(`enum ${type.name.split(".").at(-1)} { ${values} }`);
    } else if (isMessage(type)) {
      for (const [name, { kind, number, rule }] of Object.entries<Field>(type.fields)) {
        const kindName = typeof kind === "string" ? kind : kind.name.split(".").at(-1);
        declared.push(`${rule === "many" ? "repeated " : ""}${kindName} ${name} = ${number};`);
      }
      ok(text.includes(`message ${type.name} {`), type.name);
    }
  }
  for (const line of declared) ok(text.includes(line), line);
  equal(text.match(/= -?\d+;/g)?.length, declared.reduce((sum, line) => sum + line.split("=").length - 1, 0));
  equal(
    text.match(/\brpc \w+/g)?.join(),
    Object.keys(SENTINEL_FILE.service.methods).map((name) => `rpc ${name}`).join(),
  );
});
