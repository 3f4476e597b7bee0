"""Outcomes, retries and credentials. test.sh provides the working directory, with testdata and a certificate."""

import json
import pickle
import ssl
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any

import lockstep_client as lockstep
from scripted import COMMITTED, Region


def describe(call: Callable[[], object]) -> str:
    try:
        result = call()
    except lockstep.LockstepError as error:
        result = pickle.loads(pickle.dumps(error))
    match result:
        case lockstep.RefusedError():
            return f"RefusedError {result.code}|{result.refusal.branch}|{result.refusal.message}"
        case lockstep.AbortedError():
            return f"AbortedError {result.outcome.cause}"
        case lockstep.RequestRejectedError():
            return f"{type(result).__name__} {result.code}"
        case lockstep.Outcome(committed=True, aborted=False):
            return "committed"
        case lockstep.Adoption(complete=False):
            return f"incomplete {','.join(result.left_behind)}"
    return "none" if result is None else type(result).__name__


class CallsTest(unittest.TestCase):
    def test_the_cases_of_both_languages(self) -> None:
        for case in json.loads(Path("testdata/calls.json").read_text()):
            with self.subTest(case["name"]):
                self.check(case)
            self.doCleanups()

    def check(self, case: dict[str, Any]) -> None:
        regions = [Region(self, *steps) for steps in case["regions"]]
        urls, seconds = [region.url for region in regions], case.get("seconds", 10)
        client, sidecar = lockstep.Client(urls, timeout=seconds), lockstep.Sidecar(urls, timeout=seconds)
        calls: dict[str, Callable[[], object]] = {
            "execute": lambda: client.execute("k", []),
            "lookup": lambda: client.lookup("k"),
            "read": lambda: sidecar.read(7),
            "close": lambda: sidecar.close(7),
            "adopt": lambda: sidecar.adopt(timeout=seconds),
        }
        self.assertEqual(describe(calls[case["call"]]), case["want"])
        self.assertEqual([len(region.requests) for region in regions], case["asked"])
        self.assertEqual(len({body for region in regions for body in region.bodies}), 1)

    def test_a_row_is_read_by_its_table_and_id(self) -> None:
        region = Region(self, {"status": 200, "body": {"id": "7,a/b", "row": {"qty": 2}}})
        item = lockstep.Sidecar(region.url).row("shop.items", (7, "a/b"))
        self.assertEqual((item and item.row, region.requests), ({"qty": 2}, ["GET /tables/shop%2Eitems/7%2Ca%2Fb"]))

    def test_later_calls_skip_a_failed_region_and_keep_their_connection(self) -> None:
        east, west = Region(self, {"fault": "drop"}), Region(self, COMMITTED)
        client = lockstep.Client(f"{east.url},{west.url}")
        client.execute("1", [])
        client.execute("2", [])
        self.assertEqual((len(east.requests), len(west.requests), len(west.callers)), (1, 2, 1))

    def test_pauses_grow(self) -> None:
        region = Region(self, {"status": 503})
        self.assertRaises(lockstep.OutcomeUnknownError, lockstep.Client(region.url).execute, "k", [], timeout=0.7)
        self.assertLessEqual(len(region.requests), 4)

    def test_credentials(self) -> None:
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile="cert.pem")
        tls.load_cert_chain("cert.pem", "key.pem")
        tls.verify_mode = ssl.CERT_REQUIRED
        region = Region(self, COMMITTED, tls=tls)
        lockstep.Client(region.url, token="secret\n", ca_file="cert.pem", cert_file="cert.pem", key_file="key.pem").execute("k", [])
        distrustful = lockstep.Client(region.url, cert_file="cert.pem", key_file="key.pem", timeout=0.3)
        self.assertRaises(lockstep.OutcomeUnknownError, distrustful.execute, "k", [])
        self.assertEqual([token for _, token in region.callers], ["Bearer secret"])
        self.assertRaisesRegex(ValueError, "unencrypted", lockstep.Client, "http://east.invalid", token="secret")
