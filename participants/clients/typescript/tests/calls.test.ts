// Outcomes, retries and credentials. test.sh provides the working directory, with testdata and a certificate.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { AbortedError, Client, type Outcome, OutcomeUnknownError, RefusedError, RequestRejectedError, Sidecar } from "@lockstep-tx/client";
import { committed, startRegion, type Step } from "./scripted.js";

interface Case {
  name: string;
  call: "execute" | "lookup" | "read" | "close" | "adopt";
  regions: Step[][];
  seconds?: number;
  want: string;
  asked: number[];
}

function describeError(error: Error): string {
  if (error instanceof RefusedError) {
    return `${error.name} ${error.code}|${error.refusal.branch}|${error.refusal.message}`;
  }
  if (error instanceof AbortedError) {
    return `${error.name} ${error.outcome.cause}`;
  }
  return error instanceof RequestRejectedError ? `${error.name} ${error.code}` : error.name;
}

function describeOutcome(outcome?: Outcome): string | undefined {
  return outcome?.committed && !outcome.aborted ? "committed" : outcome?.phase;
}

for (const { name, call, regions: scripts, seconds = 10, want, asked } of JSON.parse(readFileSync("testdata/calls.json", "utf8")) as Case[]) {
  test(name, async (t) => {
    const regions = await Promise.all(scripts.map((steps) => startRegion(t, steps)));
    const [urls, limit] = [regions.map((region) => region.url), { timeoutMs: 1000 * seconds }];
    const [client, sidecar] = [new Client(urls, limit), new Sidecar(urls, limit)];
    const calls = {
      execute: () => client.execute("k", []).then(describeOutcome),
      lookup: () => client.lookup("k").then(describeOutcome),
      read: () => sidecar.read(7),
      close: () => sidecar.close(7),
      adopt: () => sidecar.adopt(limit).then(({ complete, leftBehind }) => complete || `incomplete ${leftBehind.join()}`),
    };
    assert.equal((await calls[call]().catch(describeError)) ?? "none", want);
    assert.deepEqual(regions.map((region) => region.requests.length), asked);
    assert.equal(new Set(regions.flatMap((region) => region.requests.map((request) => request.body))).size, 1);
  });
}

test("a row is read by its table and id", async (t) => {
  const region = await startRegion(t, [{ status: 200, body: { id: "7,a/b", row: { qty: 2 } } }]);
  assert.deepEqual((await new Sidecar(region.url).row("shop.items", [7, "a/b"]))?.row, { qty: 2 });
  assert.equal(region.requests[0]?.line, "GET /tables/shop%2Eitems/7%2Ca%2Fb");
});

test("later calls skip a failed region and keep their connection", async (t) => {
  const [east, west] = [await startRegion(t, [{ fault: "drop" }]), await startRegion(t, [committed])];
  const client = new Client(`${east.url},${west.url}`);
  await client.execute("1", []);
  await client.execute("2", []);
  assert.equal(east.requests.length, 1);
  assert.equal(west.requests[0]?.port, west.requests[1]?.port);
});

test("pauses grow", async (t) => {
  const region = await startRegion(t, [{ status: 503 }]);
  await assert.rejects(new Client(region.url).execute("k", [], { timeoutMs: 700 }), OutcomeUnknownError);
  assert.ok(region.requests.length <= 4);
});

test("a cancelled call has an unknown outcome", async (t) => {
  const region = await startRegion(t, [{ fault: "hang" }]);
  await assert.rejects(new Client(region.url).execute("k", [], { signal: AbortSignal.timeout(50) }), /OutcomeUnknownError: the call was cancelled/);
});

test("credentials", async (t) => {
  const [cert, key] = [readFileSync("cert.pem"), readFileSync("key.pem")];
  const region = await startRegion(t, [committed], { cert, key, ca: cert, requestCert: true });
  const identity = { certFile: "cert.pem", keyFile: "key.pem" };
  await new Client(region.url, { ...identity, caFile: "cert.pem", token: "secret\n" }).execute("k", []);
  await assert.rejects(new Client(region.url, { ...identity, timeoutMs: 300 }).execute("k", []), OutcomeUnknownError);
  assert.deepEqual(region.requests.map((request) => request.token), ["Bearer secret"]);
  assert.throws(() => new Client("http://east.invalid", { token: "secret" }), /unencrypted/);
});
