"""Sends the same bytes to one region after another until one gives a final answer."""

import logging
import math
import random
import re
import ssl
import time
from collections.abc import Callable, Mapping, Sequence
from os import PathLike

from ._endpoint import Endpoint, NoAnswerError, Request, Response
from ._errors import KeyReusedError, OutcomeUnknownError, RequestRejectedError

File = str | PathLike[str]

# An address that has failed is asked last for this long, so that not every call waits for it.
_AVOID_SECONDS = 30
_DENIALS = {401: "unauthenticated", 403: "permission_denied"}
_log = logging.getLogger("lockstep_client")


def unexpected(response: Response) -> Exception:
    """Returns the error for a response that is neither a result nor one of the API's own rejections."""
    text = response.text.strip()[:500]
    if response.status in _DENIALS:
        return RequestRejectedError(_DENIALS[response.status], text)
    return NoAnswerError(f"status {response.status}: {text}")


def positive(name: str, seconds: float) -> float:
    if not 0 < seconds < math.inf:
        raise ValueError(f"{name} must be a positive number of seconds")
    return seconds


class Regions:
    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | None = None,
        ca_file: File | None = None,
        cert_file: File | None = None,
        key_file: File | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: float = 60,
        attempt_timeout: float = 5,
    ) -> None:
        """Takes the addresses of one deployment, nearest first, as a list or with commas between them.

        An attempt is abandoned for the next address after attempt_timeout seconds, and a call after timeout seconds.
        """
        urls = [url.strip() for url in (urls.split(",") if isinstance(urls, str) else urls)]
        if not urls:
            raise ValueError("urls must not be empty")
        if key_file and not cert_file:
            raise ValueError("key_file requires cert_file")
        is_https = [url.startswith("https://") for url in urls]
        if (ca_file or cert_file) and not all(is_https):
            raise ValueError("ca_file and cert_file require https:// URLs")
        tls = ssl.create_default_context(cafile=ca_file) if any(is_https) else None
        if tls and cert_file:
            tls.load_cert_chain(cert_file, key_file)
        all_headers = {**(headers or {}), "Content-Type": "application/json"}
        if token:
            if not re.fullmatch("[!-~]+", token.strip()):
                raise ValueError("token must be one word of ASCII characters")
            all_headers["Authorization"] = f"Bearer {token.strip()}"
        self._endpoints = [Endpoint(url, tls, all_headers) for url in urls]
        if token and not all(endpoint.is_private for endpoint in self._endpoints):
            raise ValueError("token would be sent unencrypted; use https://")
        self._timeout, self._attempt_timeout = positive("timeout", timeout), positive("attempt_timeout", attempt_timeout)
        self._avoid_until = dict.fromkeys(self._endpoints, -math.inf)

    def _call[T](self, request: Request, read: Callable[[Response], T], timeout: float | None) -> T:
        timeout = self._timeout if timeout is None else timeout
        now = time.monotonic()
        order = sorted(self._endpoints, key=lambda endpoint: max(self._avoid_until[endpoint], now))
        # Even a short deadline leaves time for every region.
        return self._repeat(order, request, read, timeout, min(self._attempt_timeout, timeout / len(order)))

    def _repeat[T](self, order: list[Endpoint], request: Request, read: Callable[[Response], T], timeout: float, attempt_timeout: float) -> T:
        deadline = time.monotonic() + positive("timeout", timeout)
        due = dict.fromkeys(order, time.monotonic())
        backoff = dict.fromkeys(order, 0.1)
        failures: dict[str, str] = {}
        may_have_run = False
        while due[endpoint := min(order, key=due.__getitem__)] < deadline:
            time.sleep(max(0, due[endpoint] - time.monotonic()))
            if (left := deadline - time.monotonic()) <= 0:
                break
            pause = backoff[endpoint] * random.uniform(0.5, 1)
            try:
                response = endpoint.send(request, min(attempt_timeout, left))
                pause = max(pause, response.retry_after)
                self._avoid_until[endpoint] = -math.inf
                return read(response)
            except RequestRejectedError as error:
                if may_have_run and not isinstance(error, KeyReusedError):
                    raise OutcomeUnknownError(f"an attempt may have taken effect before {endpoint.url} rejected its repeat: {error}") from error
                raise
            except NoAnswerError as error:
                _log.warning("%s gave no final answer: %s", endpoint.url, error)
                failures[endpoint.url] = f"{endpoint.url}: {error}"
                may_have_run |= request.writes and error.sent
                self._avoid_until[endpoint] = time.monotonic() + _AVOID_SECONDS
                due[endpoint], backoff[endpoint] = time.monotonic() + pause, min(2 * backoff[endpoint], 1.6)
        raise OutcomeUnknownError("the outcome is unknown; repeat the same request. " + "; ".join(failures.values()))
