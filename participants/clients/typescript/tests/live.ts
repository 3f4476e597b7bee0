// The library against the Django example's table, in a running lockstep dev.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, KeyReusedError, Sidecar } from "@lockstep-tx/client";

test("a card from its opening to its closing", async () => {
  const { EAST_HTTP = "", WEST_HTTP = "", SIDECAR_URLS = "" } = process.env;
  const [east, west, cards] = [new Client(EAST_HTTP), new Client(WEST_HTTP), new Sidecar(SIDECAR_URLS)];
  assert.ok((await cards.adopt()).complete);
  const card = await cards.newId();
  const spend = (client: Client, order: number, amount: string) =>
    client.execute(`{${card}}${order}`, [{ participant: "cards", name: "spend", payload: { card, amount } }], { wait: "settled" });

  assert.equal(await cards.read(card), undefined);
  await cards.open(card, { balance: "10.10", program_id: 1, owner: "ann", active: true });
  await cards.change(card, { owner: "Zoë" });
  const { gid } = await spend(east, 1, "0.30");
  await spend(west, 1, "0.30");
  assert.ok((await west.get(gid))?.committed);
  await assert.rejects(spend(west, 1, "0.31"), KeyReusedError);
  await assert.rejects(spend(west, 2, "9.81"), { name: "RefusedError", code: "below_min" });
  const account = await cards.read(card);
  assert.deepEqual([account?.decimal("balance"), account?.text("owner"), account?.integer("program_id")], ["9.80", "Zoë", 1n]);

  await assert.rejects(cards.close(card), { code: "account_not_empty" });
  await spend(east, 3, "9.80");
  await cards.close(card);
});
