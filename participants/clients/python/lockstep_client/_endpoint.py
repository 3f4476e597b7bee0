"""One HTTP exchange with one address, within a time limit."""

import os
import re
import socket
import ssl
import threading
import time
import weakref
from collections.abc import Mapping
from concurrent.futures import Future, wait
from contextlib import suppress
from dataclasses import dataclass
from http.client import HTTPS_PORT, HTTPConnection, HTTPException
from urllib.parse import urlsplit

from ._connect import connect
from ._json import Json, decode_object

# Servers and proxies close idle connections, and a request on a closed one has an unknown outcome.
_IDLE_SECONDS = 4


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    body: bytes | None = None
    writes: bool = True


@dataclass(frozen=True)
class Response:
    status: int
    text: str
    json: Json
    retry_after: int


class NoAnswerError(Exception):
    """An attempt got no final answer."""

    def __init__(self, message: str, sent: bool = True) -> None:
        super().__init__(message)
        self.sent = sent


class _Connection(HTTPConnection):
    def connect(self) -> None:
        self.sock = connect(self.host, self.port, self.timeout)


class _SecureConnection(_Connection):
    default_port = HTTPS_PORT

    def __init__(self, host: str, tls: ssl.SSLContext) -> None:
        super().__init__(host)
        self._tls = tls

    def connect(self) -> None:
        super().connect()
        self.sock = self._tls.wrap_socket(self.sock, server_hostname=self.host)


@dataclass(frozen=True)
class _Idle:
    connection: HTTPConnection
    until: float
    pid: int  # A forked worker must not read its parent's answers.


def _close_all(idle: list[_Idle]) -> None:
    for entry in idle:
        entry.connection.close()


class Endpoint:
    def __init__(self, url: str, tls: ssl.SSLContext | None, headers: Mapping[str, str]) -> None:
        parts = urlsplit(url)
        if not re.fullmatch(r"https?://[^\s@?#,]+", url) or not parts.hostname or parts.port == 0:
            raise ValueError("each URL must be http://HOST or https://HOST, with an optional port and path")
        self.url = url
        self.is_private = parts.scheme == "https" or bool(re.fullmatch(r"localhost|127(\.\d+){3}|::1", parts.hostname))
        self._host, self._prefix, self._headers = parts.netloc, parts.path.rstrip("/"), headers
        self._tls = tls if parts.scheme == "https" else None
        self._idle: list[_Idle] = []
        self._lock = threading.Lock()
        weakref.finalize(self, _close_all, self._idle)

    def send(self, request: Request, seconds: float) -> Response:
        """Waits for a thread, because a socket's timeout covers neither a name lookup nor a response that trickles in."""
        connection = self._take()
        connection.timeout = seconds
        answer: Future[Response] = Future()
        connected: Future[socket.socket] = Future()
        threading.Thread(target=self._run, args=(connection, request, connected, answer), name="lockstep-client", daemon=True).start()
        try:
            is_late = not wait([answer], seconds).done
        finally:
            sent = not connected.cancel()
        if is_late:
            if sent:
                with suppress(OSError):  # The thread has just closed the socket.
                    socket.socket.shutdown(connected.result(), socket.SHUT_RDWR)
            answer.add_done_callback(lambda _: connection.close())
            raise NoAnswerError(f"no answer within {seconds:.3g} s", sent)
        try:
            response = answer.result()
        except (OSError, HTTPException) as error:
            raise NoAnswerError(repr(error), sent) from error
        with self._lock:
            self._idle.append(_Idle(connection, time.monotonic() + _IDLE_SECONDS, os.getpid()))
        return response

    def _take(self) -> HTTPConnection:
        with self._lock:
            while self._idle:
                idle = self._idle.pop(0)
                if idle.pid == os.getpid() and idle.until > time.monotonic():
                    return idle.connection
                idle.connection.close()
        return _SecureConnection(self._host, self._tls) if self._tls else _Connection(self._host)

    def _run(self, connection: HTTPConnection, request: Request, connected: Future[socket.socket], answer: Future[Response]) -> None:
        try:
            if connection.sock is None:
                connection.connect()
            connection.sock.settimeout(connection.timeout)
            connected.set_result(connection.sock)  # It raises if the caller has given up, so nothing is sent after that.
            connection.request(request.method, self._prefix + request.path, request.body, self._headers)
            with connection.getresponse() as response:
                text = response.read().decode(errors="replace")
            pause = response.getheader("Retry-After", "")
            answer.set_result(Response(response.status, text, decode_object(text) or {}, int(pause) if re.fullmatch("[0-9]{1,6}", pause) else 0))
        except Exception as error:  # noqa: BLE001 - send raises it in the caller's thread.
            connection.close()
            answer.set_exception(error)
