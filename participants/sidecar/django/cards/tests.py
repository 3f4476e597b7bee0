"""Tests against a running lockstep dev, in the environment that docs/clients.md sets: manage.py test cards."""

import os
import unittest
from decimal import Decimal
from uuid import uuid4

from django.db import DatabaseError
from lockstep_client import Client, KeyReusedError, RefusalCode, RefusedError, Sidecar

from .models import Card


class CardTest(unittest.TestCase):
    def setUp(self) -> None:
        self.key = str(uuid4())
        self.ann = Card.objects.create(program_id=1, owner="ann", balance=Decimal("100.10"))

    def test_a_key_is_charged_once_whoever_pays(self) -> None:
        bob = Card.objects.create(program_id=1, owner="bob")
        self.ann.transfer(self.key, bob, Decimal("0.3"))
        self.ann.transfer(self.key, bob, Decimal("0.30"))
        self.assertRaises(KeyReusedError, bob.transfer, self.key, self.ann, Decimal("0.30"))
        self.assertEqual([self.ann.current_balance(), bob.current_balance()], [Decimal("99.80"), Decimal("0.30")])
        outcome = Client(os.environ["WEST_HTTP"]).lookup(self.key)
        self.assertTrue(outcome and outcome.committed)

    def test_a_stale_object_restores_nothing(self) -> None:
        stale = Card.objects.get(id=self.ann.id)
        self.ann.load(self.key, Decimal(60))
        self.ann.active = False
        self.ann.save()
        stale.owner = "eve"
        stale.save()
        account = Sidecar(os.environ["WEST_SERVICE_CARDS"]).read(stale.id)
        assert account
        self.assertEqual((account.decimal("balance"), account.boolean("active"), account.text("owner")), (Decimal("160.10"), False, "eve"))
        stale.balance += 1
        self.assertRaises(ValueError, stale.save)

    def test_the_guard_rejects_direct_writes(self) -> None:
        self.assertRaises(DatabaseError, Card.objects.filter(id=self.ann.id).update, balance=500)
        self.assertRaises(DatabaseError, Card.objects.bulk_create, [Card(program_id=1, owner="eve")])
        self.assertRaises(DatabaseError, self.ann.delete)

    def test_refusals_have_codes(self) -> None:
        for active, amount, code in ((True, "100.11", RefusalCode.BELOW_MIN), (False, "1", RefusalCode.OTHER_VALUE)):
            self.ann.active = active
            self.ann.save()
            with self.assertRaises(RefusedError) as caught:
                self.ann.spend(self.key + amount, Decimal(amount))
            self.assertEqual(caught.exception.code, code)
