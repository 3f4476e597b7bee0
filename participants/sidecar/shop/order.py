"""Takes an order, captures a part of its hold, and erases the customer: order.py COORDINATOR_URL[,URL...] SIDECAR_URL[,URL...]."""

import sys
from pathlib import Path

# In a checkout or a release package, the library need not be installed. For a copy of this file, see docs/clients.md.
sys.path.append(str(Path(__file__).resolve().parent / "../../clients/python"))

from lockstep_client import Branch, Client, Sidecar


def main(client: Client, shop: Sidecar) -> None:
    def run(key: str, branch: str, **payload: object) -> None:
        """A repeat with the same key changes nothing. A refusal raises RefusedError."""
        client.execute(key, [Branch("shop", branch, payload)])

    def show(table: str, row_id: str) -> None:
        found = shop.row(table, row_id)
        print(table, row_id, found.row if found else "does not exist")

    run("sign-up-ann", "sign-up", id="ann", email="ann@example.com", name="Ann")
    run("sign-up-max", "sign-up", id="max", email="max@example.com", name="Max")
    run("deposit-1", "deposit", wallet="ann", amount=30)
    run("article-pen", "add-article", sku="pen", qty=10)

    run("order-1", "checkout", id="o1", buyer="ann", total=30, items=[{"sku": "pen", "qty": 2}], hold_for="72h")
    run("capture-1", "capture", order="o1", merchant="max", amount=20)
    show("holds", "o1")

    run("void-1", "void", order_id="o1", wallet="ann", remaining=10)
    run("withdraw-1", "withdraw", wallet="ann", amount=10)
    run("erase-ann", "erase", id="ann", orders=["o1"])
    show("customers", "ann")
    show("wallets", "max")


if __name__ == "__main__":
    main(Client(sys.argv[1]), Sidecar(sys.argv[2]))
