import { equal } from "node:assert/strict";
import { test } from "node:test";
import { addressOfPeer, ipAddress } from "../../src/base/ip_address.ts";

test("ipAddress() normalizes every notation of an address and rejects invalid ones", () => {
  const cases: readonly [string, string][] = [
    ["10.0.0.1", "10.0.0.1"],
    ["255.255.255.255", "255.255.255.255"],
    ["::ffff:10.0.0.1", "10.0.0.1"],
    ["::ffff:0a00:1", "10.0.0.1"],
    ["0:0:0:0:0:FFFF:10.0.0.1", "10.0.0.1"],
    ["::1", "0:0:0:0:0:0:0:1"],
    ["::", "0:0:0:0:0:0:0:0"],
    ["0000::0001", "0:0:0:0:0:0:0:1"],
    ["2001:DB8::8:800:200C:417A", "2001:db8:0:0:8:800:200c:417a"],
    ["fe80::1%eth0", "fe80:0:0:0:0:0:0:1"],
    ["1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7:8"],
    ["1::8", "1:0:0:0:0:0:0:8"],
    ["::10.0.0.1", "0:0:0:0:0:0:a00:1"],
  ];
  for (const [text, canonical] of cases) equal(ipAddress(text), canonical, text);
  const none = ["", "*", "localhost", "10.0.0", "10.0.0.1.", "10.0.0.256", "010.0.0.1", "1:2:3:4:5:6:7", ":1", "1:"];
  for (const text of [...none, "1:2:3:4:5:6:7:8:9", "1::2::3", "::12345", "::g", "::1.2.3", "1.2.3.4::", ":::"]) {
    equal(ipAddress(text), null, text);
  }
});

test("addressOfPeer() strips the port", () => {
  equal(addressOfPeer("10.0.0.1:9092"), "10.0.0.1");
  equal(addressOfPeer("[::ffff:10.0.0.1]:9092"), "10.0.0.1");
  equal(addressOfPeer("[::1]:9092"), "0:0:0:0:0:0:0:1");
  equal(addressOfPeer("client:5"), "client");
});
