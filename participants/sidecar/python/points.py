"""A loyalty service. It makes the plan of the branch redeem; its sidecar owns the table."""

import json
import sys
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Json = dict[str, Any]

VERSION = "1"  # Change it whenever a payload gets another plan.


def redeem(payload: Json) -> Json:
    points = payload["points"]
    if points < 1:
        return {"refuse": "at least one point must be redeemed"}
    return {
        "version": VERSION,
        "try": {"points": -points, "held": points},
        "confirm": {"held": -points, "redeemed": points},
        "append": {"statement": {"points": -points, "reason": payload.get("reason", "redemption")}},
    }


PLANS: dict[str, Callable[[Json], Json]] = {"/plans/redeem": redeem}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path not in PLANS:
            self.answer(404, {"error": "no such branch"})
            return
        try:
            self.answer(200, PLANS[self.path](json.loads(body)))
        except (KeyError, TypeError, ValueError) as error:
            self.answer(400, {"error": f"invalid payload: {error!r}"})

    def answer(self, status: int, value: Json) -> None:
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """The sidecar counts the requests."""


class Server(ThreadingHTTPServer):
    request_queue_size = 64  # A sidecar opens up to this many connections at once.


if __name__ == "__main__":
    Server(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
