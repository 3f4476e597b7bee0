"""A name with several addresses."""

import socket
import unittest
from unittest.mock import patch

import lockstep_client as lockstep
from scripted import COMMITTED, Region


class AddressesTest(unittest.TestCase):
    def bound(self) -> socket.socket:
        server = socket.socket()
        self.addCleanup(server.close)
        server.bind(("127.0.0.1", 0))
        return server

    def silent(self) -> tuple[str, int]:
        """Linux ignores new connections while a listener's queue is full."""
        server = self.bound()
        server.listen(0)
        self.addCleanup(socket.create_connection(server.getsockname()).close)
        return "127.0.0.1", server.getsockname()[1]

    def test_a_silent_or_refusing_address_does_not_hide_the_next(self) -> None:
        region = Region(self, COMMITTED)
        addresses = [self.silent(), self.bound().getsockname(), region.socket.getsockname(), self.silent()]
        with patch("socket.getaddrinfo", return_value=[(socket.AF_INET, socket.SOCK_STREAM, 0, "", address) for address in addresses]):
            self.assertTrue(lockstep.Client("http://localhost", timeout=10).execute("k", []).committed)
        self.assertEqual(len(region.requests), 1)
