import assert from "node:assert/strict";
import { test } from "node:test";
import { distinguishedName } from "../../adapters/node/distinguished_name.ts";
import { certificateText, CLIENT_NAME } from "../certificates/certificates.ts";

const der = (pem: string): Uint8Array =>
  Uint8Array.from(atob(pem.replace(/-----[^-]+-----|\s/g, "")), (char) => char.charCodeAt(0));

/** Builds a minimal certificate with the given subject. Each part is a list of [object id, tag, value]. */
function certificate(parts: [id: number[], tag: number, value: string | number[]][][]): Uint8Array {
  const subject = parts.map((pairs) =>
    element(
      0x31,
      ...pairs.map(([id, tag, value]) =>
        element(
          0x30,
          element(6, id),
          element(tag, typeof value === "string" ? [...new TextEncoder().encode(value)] : value),
        )
      ),
    )
  );
  const empty = element(0x30);
  const signed = element(
    0x30,
    element(0xa0, element(2, [2])),
    element(2, [1]),
    empty,
    empty,
    empty,
    element(0x30, ...subject),
  );
  return Uint8Array.from(element(0x30, signed, empty));
}

function element(tag: number, ...contents: number[][]): number[] {
  const content = contents.flat();
  const length = content.length < 128 ? [content.length] : [0x82, content.length >> 8, content.length & 255];
  return [tag, ...length, ...content];
}

const CN = [85, 4, 3];
const OU = [85, 4, 11];
const UTF8 = 12;

test("distinguishedName() formats a subject as Java does, last component first", () => {
  assert.equal(distinguishedName(der(certificateText("client.pem"))), CLIENT_NAME);
  assert.equal(distinguishedName(der(certificateText("ca.pem"))), "CN=Sentinel test authority");
});

test("distinguishedName() escapes separators within a value", () => {
  // The expected strings come from Java 17's X500Principal.getName().
  const name = (value: string): string | null => distinguishedName(certificate([[[CN, UTF8, value]]]));
  assert.equal(name(' a=b#c "q" <x>; \\ p+ '), 'CN=\\ a\\=b\\#c \\"q\\" \\<x\\>\\; \\\\ p\\+\\ ');
  assert.equal(name("app,OU=Orders"), "CN=app\\,OU\\=Orders");
  assert.equal(name("tab\tKöln"), "CN=tab\tKöln");
  assert.equal(name("   "), "CN=\\ \\ \\ ");
});

test("distinguishedName() formats an unknown attribute as its OID with a hex value", () => {
  const email = [42, 134, 72, 134, 247, 13, 1, 9, 1];
  assert.equal(
    distinguishedName(certificate([[[CN, UTF8, "x"]], [[email, 22, "a@b.c"]]])),
    "1.2.840.113549.1.9.1=#16056140622e63,CN=x",
  );
  assert.equal(
    distinguishedName(certificate([[[CN, UTF8, "a"]], [[OU, UTF8, "b"], [CN, UTF8, "c"]]])),
    "OU=b+CN=c,CN=a",
  );
});

test("distinguishedName() returns a name or null for any input", () => {
  const intact = der(certificateText("client.pem"));
  for (let length = 0; length < intact.length; length++) {
    assert.equal(distinguishedName(intact.subarray(0, length)), null);
  }
  for (let at = 0; at < intact.length; at++) {
    for (const value of [0, 0x30, 0x7f, 0x80, 0x84, 0xff]) {
      const corrupt = intact.slice();
      corrupt[at] = value;
      const name = distinguishedName(corrupt);
      assert.ok(name === null || name.includes("="), String(name));
    }
  }
  assert.equal(distinguishedName(certificate([])), null);
  assert.equal(distinguishedName(certificate([[[CN, UTF8, [0xff, 0xfe]]]])), null);
});
