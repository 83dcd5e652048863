import { deepEqual, equal, match, notEqual, ok } from "node:assert/strict";
import { test } from "node:test";
import { adminPasswords, generateSecret } from "../../src/sasl/secret_file.ts";
import { currentPlatform } from "../adapters/current.ts";

const { random } = currentPlatform({ memory: true });

function passwords(text: string): readonly string[] {
  const read = adminPasswords(text);
  if ("error" in read) throw new Error(read.error);
  return read;
}

function errorOf(text: string): string {
  const read = adminPasswords(text);
  return "error" in read ? read.error : "none";
}

test("adminPasswords() derives a stable password from each of one or two generated secrets", () => {
  const [one, two] = [generateSecret(random), generateSecret(random)];
  match(one, /^sentinel_secret_[A-Za-z0-9_-]{48}$/);
  notEqual(one, two);
  const [password] = passwords(one);
  ok(password!.length >= 43 && !one.includes(password!));
  deepEqual(passwords(`${two}\r\n${one}\n`), [...passwords(two), password]);
});

test("adminPasswords() rejects a hand-written or altered secret without quoting it", () => {
  const secret = generateSecret(random);
  const last = secret.endsWith("A") ? "B" : "A";
  for (
    const text of ["hunter2", secret.slice(1), secret.slice(0, -1), `${secret.slice(0, -1)}${last}`, `${secret}AAAA`]
  ) {
    match(errorOf(text), /^has no valid secret on line 1; /);
    ok(!errorOf(text).includes(text));
  }
  match(errorOf(`${secret}\nhunter2`), /line 2/);
  equal(errorOf(""), "is empty");
  equal(errorOf([secret, secret, secret].join("\n")), "has 3 lines, but at most 2 are allowed");
});
