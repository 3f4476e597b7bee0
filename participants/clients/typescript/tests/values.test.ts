// The form of requests, and exact values in both directions.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Client, Sidecar } from "@lockstep-tx/client";
import { committed, startRegion } from "./scripted.js";

test("a request is the same in both languages", async (t) => {
  const region = await startRegion(t, [committed]);
  const client = new Client(region.url);
  const branches = [
    { participant: "cards", name: "spend", payload: { serial: 2n ** 53n + 1n, amount: "12.3" } },
    { participant: "https://stock.example/", name: "take", payload: {}, id: "ship", after: ["1"], useResults: true },
  ];
  await client.execute("{ann}order-7", branches, {
    messages: [{ id: "mail", url: "lockstep://mail/send", payload: {} }, { id: "hook", url: "https://example.com/hook", payload: {}, ignoreBody: true }],
    wait: "settled",
    durability: "global", labels: { order: "7" }, branchHeaders: { "X-Shop": "a" }, abortAfterMs: 1500, branchTimeoutMs: 6000,
  });
  await client.execute("order-7", branches);
  const [tagged, plain] = region.requests.map((request) => JSON.parse(request.body) as { hash_tag?: string });
  assert.deepEqual(tagged, JSON.parse(readFileSync("testdata/request.json", "utf8")));
  assert.equal(plain?.hash_tag, undefined);
  await assert.rejects(client.execute("", branches), RangeError);
});

test("rows and ids are sent exactly", async (t) => {
  const region = await startRegion(t, [{ status: 204 }]);
  const sidecar = new Sidecar(region.url);
  await sidecar.open("a,b", { a: { toJSON: () => "12.30" }, b: new Date(1), c: undefined, d: null });
  await sidecar.change([1, "a,%/."], { active: false });
  assert.equal(region.requests[0]?.body, '{"id":"a,b","row":{"a":"12.30","b":"1970-01-01T00:00:00.001Z","d":null}}');
  await Promise.all([NaN, 2 ** 53, new Date(NaN), new Map()].map((a) => assert.rejects(sidecar.open(1, { a }))));
  await assert.rejects(sidecar.open(2 ** 53), TypeError);
  assert.deepEqual(region.requests.map((request) => request.line), ["POST /accounts", "PATCH /accounts/1%2Ca%252C%2525%2F%2E"]);
});

test("rows are read exactly", async (t) => {
  const body = String.raw`{"id":"7","row":{"a":"12.30","b":9007199254740993,"c":"1970-01-01T00:00:00.5Z","d":null,"e":"\" 9007199254740993"}}`;
  const account = await new Sidecar((await startRegion(t, [{ body }])).url).read(7);
  assert.ok(account);
  assert.deepEqual([account.decimal("a"), account.integer("b"), account.timestamp("c"), account.text("e")], ["12.30", 2n ** 53n + 1n, new Date(500), '" 9007199254740993']);
  assert.throws(() => account.decimal("d"), TypeError);
});
