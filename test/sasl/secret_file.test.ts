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

function fault(text: string): string {
  const read = adminPasswords(text);
  return "error" in read ? read.error : "none";
}

test("a secret that was made is read, alone or with the one before it, and gives the same password each time", () => {
  const [one, two] = [generateSecret(random), generateSecret(random)];
  match(one, /^sentinel_secret_[A-Za-z0-9_-]{48}$/);
  notEqual(one, two);
  const [password] = passwords(one);
  ok(password!.length >= 43 && !one.includes(password!));
  deepEqual(passwords(`${two}\r\n${one}\n`), [...passwords(two), password]);
});

test("a made-up secret, or one with a wrong character, is refused and not shown", () => {
  const secret = generateSecret(random);
  const last = secret.endsWith("A") ? "B" : "A";
  for (
    const text of ["hunter2", secret.slice(1), secret.slice(0, -1), `${secret.slice(0, -1)}${last}`, `${secret}AAAA`]
  ) {
    match(fault(text), /^has no secret in line 1; /);
    ok(!fault(text).includes(text));
  }
  match(fault(`${secret}\nhunter2`), /line 2/);
  equal(fault(""), "is empty");
  equal(fault([secret, secret, secret].join("\n")), "has 3 lines, and 2 are the most");
});
