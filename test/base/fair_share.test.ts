import assert from "node:assert/strict";
import { test } from "node:test";
import { FairShare } from "../../src/base/fair_share.ts";

function fill(share: FairShare, owner: string | null): number {
  while (share.tryAdd(owner));
  return share.usedBy(owner);
}

test("FairShare gives each owner half of what the others leave free", () => {
  const share = new FairShare(1_000, "groups");
  assert.deepEqual(["a", "b", "c"].map((owner) => fill(share, owner)), [500, 250, 125]);
  assert.equal(share.available("a"), 0);
  share.release("a", 500);
  assert.equal(share.available("b"), 438 - 250);
  assert.equal(share.used, 375);
});

test("FairShare limits the null owner only by the capacity, which no owner exceeds", () => {
  const share = new FairShare(10, "groups");
  assert.equal(fill(share, "a"), 5);
  assert.equal(fill(share, null), 5);
  assert.equal(share.tryAdd("b"), false);
});

test("FairShare.add accepts loaded entries above the limit, and the error names the usage and the limit", () => {
  const share = new FairShare(10, "groups");
  share.add("a", 8);
  assert.equal(share.available("a"), 0);
  assert.equal(share.available("b"), 1);
  assert.equal(
    share.error("a", "Delete some").message,
    "a has 8 groups on this node, and may use half of the 10 that other clients leave free. Delete some",
  );
  assert.throws(() => share.release("b"));
});

test("FairShare divides the share of a signing key among its subjects", () => {
  const share = new FairShare(1_000, "groups");
  assert.deepEqual(["web\na", "web\nb"].map((owner) => fill(share, owner)), [250, 125]);
  assert.match(share.error("web\nb", "Retry").message, /^A subject of signing key web has 125 .* half of the 250 /);
  for (let at = 0; at < 100; at += 1) fill(share, `web\n${at}`);
  assert.deepEqual([share.used, share.usedBy("web"), share.available("shop")], [500, 500, 250]);
  share.release("web\na", 250);
  assert.deepEqual([share.used, share.available("web\nnew")], [250, 125]);
});
