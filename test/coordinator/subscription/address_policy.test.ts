import { deepEqual, equal, match, notEqual } from "node:assert/strict";
import { test } from "node:test";
import { validatePushRule } from "../../../src/base/push_allow.ts";
import { AddressPolicy } from "../../../src/coordinator/subscription/address_policy.ts";
import { parseEndpoint } from "../../../src/coordinator/subscription/endpoint.ts";

/** Returns those of `addresses` that the rules allow for the URL. */
function allowed(rules: string, addresses: string, url = "https://app.example/"): string {
  const [policy, endpoint] = [new AddressPolicy(rules.split(" ")), parseEndpoint(url)!];
  return addresses.split(" ").filter((address) => policy.checkAddress(endpoint, address) === null).join(" ");
}

test("AddressPolicy: public allows only globally reachable addresses", () => {
  const reachable =
    "93.184.216.34 9.255.255.255 172.32.0.0 100.128.0.0 2606:4700::1111 64:ff9b::808:808 ::ffff:8.8.8.8";
  equal(allowed("public", reachable), reachable);
  equal(
    allowed("public", "127.0.0.1 10.0.0.1 172.31.255.255 192.168.1.1 100.64.0.1 198.19.0.1 192.0.0.8 240.0.0.1"),
    "",
  );
  equal(allowed("public", "::1 fd00::1 fec0::1 2001:db8::1 2001::1 64:ff9b:1::1 100::1 ::8.8.8.8 ::ffff:0:7f00:1"), "");
  equal(allowed("public", "app.example 0x7f.1 2130706433 127.1 010.0.0.1 2606:4700::1%eth0"), "");
});

test("AddressPolicy: IPv4 addresses inside IPv6 addresses are checked as IPv4", () => {
  const embedded = "::ffff:10.0.0.1 ::ffff:a00:1 64:ff9b::a00:1 2002:a00:1::5";
  equal(allowed("public", embedded), "");
  equal(allowed("::/0", `${embedded} 10.0.0.1`), "");
  equal(allowed("10.0.0.0/8", embedded), embedded);
});

test("AddressPolicy: no rule allows link-local addresses or metadata services", () => {
  const rules = "public 0.0.0.0/0 ::/0 169.254.169.254";
  equal(allowed(rules, "169.254.169.254 ::ffff:169.254.169.254 64:ff9b::a9fe:a9fe 2002:a9fe:a9fe:: fe80::1"), "");
  equal(allowed(rules, "0.0.0.0 :: 224.0.0.1 ff02::1 fd00:ec2::254 168.63.129.16 100.100.100.200"), "");
});

test("AddressPolicy: a listed host needs a public address and HTTPS, unless its range is listed", () => {
  equal(allowed("app.example", "8.8.8.8 10.0.0.1"), "8.8.8.8");
  equal(allowed("public app.example 10.0.0.0/24", "8.8.8.8 10.0.0.255 10.0.1.0", "http://app.example/"), "10.0.0.255");
  const hosts = ["a.app.example", "a.b.app.example.", "app.example", "evilapp.example", "a.app.example.org"];
  deepEqual(hosts.filter((host) => allowed("*.App.example", "8.8.8.8", `https://${host}/`)), hosts.slice(0, 2));
});

test("AddressPolicy: endpoints that cannot be allowed are rejected without a lookup", () => {
  const check = (rules: string[], url: string) => new AddressPolicy(rules).checkEndpoint(parseEndpoint(url)!);
  match(check([], "https://app.example/")!, /--push-allow/);
  match(check(["app.example"], "https://other.example/")!, /neither this host nor public/);
  match(check(["public"], "http://app.example/")!, /use https/);
  match(check(["public"], "https://[::1]/")!, /not public/);
  equal(check(["10.0.0.0/8"], "http://worker/"), null);
});

test("validatePushRule rejects malformed ranges instead of reading them as host names", () => {
  for (
    const rule of ["10.0.0.1/8", "10.0.0.0/33", "10.0.0", "10.0.0.256", "::/129", "*", "https://a.example", "a:80", ""]
  ) {
    notEqual(validatePushRule(rule), null, rule);
  }
});

test("parseEndpoint rejects URLs that could alter the request", () => {
  const urls = ["https://u:p@a.example/", "https://a.example/ x", "https://a.example/\r\nx:1", "https://a.example/#f"];
  for (const url of [...urls, "ftp://a.example/", "https://a.example:0/", "https://a.example/\n"]) {
    equal(parseEndpoint(url), null, url);
  }
  const parts = { isEncrypted: false, host: "::1", port: 81, authority: "[::1]:81", target: "/a?b" };
  deepEqual(parseEndpoint("http://[::1]:81/a?b"), parts);
});
