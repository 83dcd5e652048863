import { equal, notEqual, ok } from "node:assert/strict";
import { createHmac } from "node:crypto";
import { test } from "node:test";
import {
  saltPassword,
  SCRAM_MECHANISMS,
  ScramClient,
  type ScramCredential,
  scramKeys,
  type ScramMechanism,
  ScramServer,
} from "../../src/sasl/scram.ts";
import { currentPlatform } from "../adapters/current.ts";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
const textOf = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
const { pbkdf2 } = currentPlatform({ memory: true });
const SALT = utf8("a salt");

async function credential(mechanism: ScramMechanism, ...passwords: readonly string[]): Promise<ScramCredential> {
  const keys = await Promise.all(
    passwords.map(async (each) => scramKeys(mechanism, await saltPassword(pbkdf2, mechanism, each, SALT, 4_096))),
  );
  return { salt: SALT, iterations: 4_096, keys };
}

test("SCRAM client and server reproduce the exchange in RFC 7677 §3 byte for byte", async () => {
  const salt = Uint8Array.from(atob("W22ZaJ0SNY7soEsUEjb6gQ=="), (char) => char.charCodeAt(0));
  const keys = [scramKeys("SCRAM-SHA-256", await saltPassword(pbkdf2, "SCRAM-SHA-256", "pencil", salt, 4_096))];
  const server = new ScramServer("SCRAM-SHA-256", "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", (user) => {
    equal(user, "user");
    return { salt, iterations: 4_096, keys };
  });
  const client = new ScramClient(pbkdf2, "SCRAM-SHA-256", { user: "user", password: "pencil" }, "rOprNGfwEbeRWgbNEkqO");
  equal(textOf(client.first()), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
  const first = server.evaluate(client.first())!;
  equal(
    textOf(first.reply),
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
  );
  equal(first.user, null);
  const proof = (await client.final(first.reply))!;
  equal(
    textOf(proof),
    "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
  );
  const last = server.evaluate(proof)!;
  equal(textOf(last.reply), "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
  equal(last.user, "user");
  ok(client.verifyServerFinal(last.reply));
  ok(!client.verifyServerFinal(utf8("v=AAAA")));
});

test("ScramServer accepts each configured password, rejects others, and allows any user name", async () => {
  for (const mechanism of SCRAM_MECHANISMS) {
    const known = await credential(mechanism, "old", "new");
    const authenticate = async (user: string, password: string): Promise<string | null> => {
      const server = new ScramServer(mechanism, "server", () => known);
      const client = new ScramClient(pbkdf2, mechanism, { user, password }, "client");
      const last = server.evaluate((await client.final(server.evaluate(client.first())!.reply))!);
      ok(last === null || client.verifyServerFinal(last.reply));
      return last?.user ?? null;
    };
    equal(await authenticate("a=b,c", "old"), "a=b,c");
    equal(await authenticate("grün", "new"), "grün");
    equal(await authenticate("a", "older"), null);
  }
});

test("ScramServer rejects a proof with a different nonce or header, or a malformed proof", async () => {
  const known = await credential("SCRAM-SHA-256", "password");
  const newServer = (nonce: string): ScramServer => new ScramServer("SCRAM-SHA-256", nonce, () => known);
  const client = new ScramClient(pbkdf2, "SCRAM-SHA-256", { user: "a", password: "password" }, "client");
  const server = newServer("one");
  const proof = textOf((await client.final(server.evaluate(client.first())!.reply))!);
  const other = newServer("two");
  other.evaluate(client.first());
  equal(other.evaluate(utf8(proof)), null);
  for (
    const changed of [
      proof.replace("c=biws", "c=eSws"),
      proof.replace(/p=.*/, "p="),
      proof.replace(/p=.*/, "p=AAAA"),
      "",
    ]
  ) {
    notEqual(changed, proof);
    const again = newServer("one");
    again.evaluate(client.first());
    equal(again.evaluate(utf8(changed)), null);
  }
  equal(server.evaluate(utf8(proof))?.user, "a");
});

test("ScramServer accepts a repeated client nonce (older librdkafka) but no other nonce prefix", async () => {
  const known = await credential("SCRAM-SHA-256", "password");
  const salted = await saltPassword(pbkdf2, "SCRAM-SHA-256", "password", SALT, 4_096);
  const clientKey = createHmac("sha256", salted).update("Client Key").digest();
  const authenticate = (nonce: string): string | null => {
    const server = new ScramServer("SCRAM-SHA-256", "server", () => known);
    const reply = textOf(server.evaluate(utf8("n,,n=a,r=client"))!.reply);
    const signed = `n=a,r=client,${reply},c=biws,r=${nonce}`;
    const signature = createHmac("sha256", known.keys[0]!.storedKey).update(signed).digest();
    const proof = btoa(String.fromCharCode(...signature.map((byte, at) => byte ^ clientKey[at]!)));
    return server.evaluate(utf8(`c=biws,r=${nonce},p=${proof}`))?.user ?? null;
  };
  for (const nonce of ["clientserver", "clientclientserver"]) equal(authenticate(nonce), "a");
  for (const nonce of ["xclientserver", "clientclientother", "clientclient", "server"]) {
    equal(authenticate(nonce), null);
  }
});

test("ScramServer rejects malformed client-first messages", async () => {
  const noKeys = await credential("SCRAM-SHA-256");
  const wrong = [
    "",
    "n=a,r=b",
    "p=tls-unique,,n=a,r=b",
    "n,,m=x,n=a,r=b",
    "n,,n=,r=b",
    "n,,n=a,r=",
    "n,,n=a=2c,r=b",
    "n,a=b,n=a,r=b",
    `n,,n=a,r=${"b".repeat(257)}`,
  ];
  for (const message of wrong) {
    const server = new ScramServer("SCRAM-SHA-256", "n", () => noKeys);
    equal(server.evaluate(utf8(message)), null, message);
  }
  const server = (): ScramServer => new ScramServer("SCRAM-SHA-256", "n", () => noKeys);
  equal(server().evaluate(new Uint8Array([0xff])), null);
  ok(server().evaluate(utf8("n,a=a,n=a,r=b,ext=1")) !== null);
});

test("ScramClient rejects an invalid server nonce or an iteration count out of range", async () => {
  const respondTo = (text: string): Promise<Uint8Array | null> =>
    new ScramClient(pbkdf2, "SCRAM-SHA-256", { user: "a", password: "b" }, "mine").final(utf8(text));
  ok(await respondTo("r=mine+theirs,s=AAAA,i=4096") !== null);
  ok(await respondTo("r=mine+theirs,s=AAAA,i=16384") !== null);
  for (
    const text of [
      "r=mine,s=AAAA,i=4096",
      "r=other,s=AAAA,i=4096",
      "r=mine+,s=AAAA,i=4095",
      "r=mine+,s=AAAA,i=16385",
      "",
    ]
  ) {
    equal(await respondTo(text), null, text);
  }
});
