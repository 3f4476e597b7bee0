"""A connection to the first address of a name that answers, as in RFC 8305."""

import errno
import os
import selectors
import socket
import time
from contextlib import ExitStack

_STAGGER_SECONDS = 0.25
_IN_PROGRESS = (0, errno.EINPROGRESS, errno.EWOULDBLOCK)


def connect(host: str, port: int, seconds: float | None) -> socket.socket:
    """Tries the next address whenever one fails or is slow. socket.create_connection would give a silent address the whole timeout."""
    deadline = time.monotonic() + (float("inf") if seconds is None else seconds)
    untried = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    failure = OSError(f"{host} has no address")
    attempts: dict[int, socket.socket] = {}
    with ExitStack() as losers, selectors.DefaultSelector() as selector:
        while untried or attempts:
            if time.monotonic() >= deadline:
                raise TimeoutError(f"no address of {host} answered")
            if untried:
                family, kind, protocol, _, address = untried.pop(0)
                try:
                    attempt = losers.enter_context(socket.socket(family, kind, protocol))
                    attempt.setblocking(False)
                    if (code := attempt.connect_ex(address)) not in _IN_PROGRESS:
                        raise OSError(code, os.strerror(code))
                except OSError as error:
                    failure = error
                    continue
                attempts[selector.register(attempt, selectors.EVENT_WRITE).fd] = attempt
            for key, _ in selector.select(_STAGGER_SECONDS):
                selector.unregister(key.fd)
                attempt = attempts.pop(key.fd)
                if code := attempt.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                    failure = OSError(code, os.strerror(code))
                    continue
                attempt.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                winner = socket.socket(fileno=attempt.detach())
                winner.settimeout(seconds)
                return winner
    raise failure
