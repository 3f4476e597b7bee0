"""The form of requests, and exact values in both directions."""

import json
import unittest
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from uuid import UUID

from lockstep_client import Branch, Client, Message, Sidecar
from scripted import COMMITTED, Region


class ValuesTest(unittest.TestCase):
    def test_a_request_is_the_same_in_both_languages(self) -> None:
        region = Region(self, COMMITTED)
        client = Client(region.url)
        branches = [
            Branch("cards", "spend", {"serial": 2**53 + 1, "amount": Decimal("12.30")}),
            Branch("https://stock.example/", "take", {}, id="ship", after=["1"], use_results=True),
        ]
        messages = [Message("mail", "lockstep://mail/send", {}), Message("hook", "https://example.com/hook", {}, ignore_body=True)]
        client.execute("{ann}order-7", branches, messages=messages, wait="settled",
                       durability="global", labels={"order": "7"}, branch_headers={"X-Shop": "a"}, abort_after=1.5, branch_timeout=6)
        client.execute("order-7", branches)
        self.assertEqual(json.loads(region.bodies[0]), json.loads(Path("testdata/request.json").read_text()))
        self.assertNotIn("hash_tag", region.bodies[1])
        self.assertRaises(ValueError, client.execute, "", branches)

    def test_rows_and_ids_are_sent_exactly(self) -> None:
        region = Region(self, {"status": 204})
        sidecar, time = Sidecar(region.url), datetime.fromisoformat("2026-01-02T04:00:00.000001+01:00")
        sidecar.open("a,b", {"a": Decimal("1E+2"), "b": time, "c": UUID(int=1), "d": date(2026, 1, 2)})
        sidecar.change((1, "a,%/."), {"active": False})
        row = {"a": "100", "b": "2026-01-02T03:00:00.000001Z", "c": str(UUID(int=1)), "d": "2026-01-02"}
        self.assertEqual(json.loads(region.bodies[0]), {"id": "a,b", "row": row})
        for inexact in (Decimal("NaN"), float("inf"), time.replace(tzinfo=None)):
            self.assertRaises(ValueError, sidecar.open, 1, {"a": inexact})
        self.assertRaises(TypeError, sidecar.open, None)
        self.assertEqual(region.requests, ["POST /accounts", "PATCH /accounts/1%2Ca%252C%2525%2F%2E"])

    def test_rows_are_read_exactly(self) -> None:
        body = '{"id":"7","row":{"a":"12.30","b":0.12345678901234567891,"c":"2026-01-02T03:00:00.5Z","d":null}}'
        account = Sidecar(Region(self, {"status": 200, "body": body}).url).read(7)
        assert account
        self.assertEqual([str(account.decimal(column)) for column in "ab"], ["12.30", "0.12345678901234567891"])
        self.assertEqual(account.timestamp("c"), datetime(2026, 1, 2, 3, 0, 0, 500000, UTC))
        self.assertRaises(TypeError, account.decimal, "d")
