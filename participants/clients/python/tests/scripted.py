"""A region that gives scripted answers."""

import json
import ssl
import threading
import time
import unittest
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Step = dict[str, Any]
COMMITTED: Step = {"status": 200, "body": {"gid": "g", "phase": "PHASE_COMMITTED"}}


class Region(ThreadingHTTPServer):
    """Takes one step for each request, and repeats the last."""

    def __init__(self, test: unittest.TestCase, *steps: Step, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Handler, bind_and_activate=False)
        self.steps = steps
        self.requests: list[str] = []
        self.bodies: list[str] = []
        self.callers: set[tuple[int, str]] = set()
        self.socket.bind(self.server_address)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.socket.getsockname()[1]}"
        test.addCleanup(self.server_close)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        if steps[0].get("fault") != "dead":
            self.server_activate()
            threading.Thread(target=self.serve_forever, args=(0.02,)).start()
            test.addCleanup(self.shutdown)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Region

    def do_POST(self) -> None:
        step = self.server.steps[min(len(self.server.requests), len(self.server.steps) - 1)]
        self.server.requests.append(f"{self.command} {self.path}")
        self.server.bodies.append(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode())
        self.server.callers.add((self.client_address[1], self.headers.get("Authorization", "")))
        if "fault" in step:
            self.close_connection = True
            with suppress(ConnectionError):  # The client has given up.
                self.misbehave(step["fault"])
            return
        body = step.get("body", "")
        text = body if isinstance(body, str) else json.dumps(body)
        self.wfile.write(f"HTTP/1.1 {step['status']} X\r\nRetry-After: {step.get('retry_after', '')}\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())

    do_GET = do_PATCH = do_POST

    def misbehave(self, fault: str) -> None:
        if fault == "hang":
            self.rfile.read()
        if fault == "trickle":
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n")
            for _ in range(100):
                self.wfile.write(b" ")
                time.sleep(0.1)
