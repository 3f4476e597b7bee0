"""Signs and verifies with Alipay's SDK. Reads one JSON request per line and sends nothing over the network."""

import json
import sys
from pathlib import Path
from urllib.parse import parse_qsl

from alipay.aop.api.AlipayClientConfig import AlipayClientConfig
from alipay.aop.api.constant.CommonConstants import THREAD_LOCAL
from alipay.aop.api.DefaultAlipayClient import DefaultAlipayClient
from alipay.aop.api.util.SignatureUtils import (
    get_sign_content,
    sign_with_rsa2,
    verify_with_rsa,
)


def parse_response(public_key: str, body: str) -> str:
    """Returns the signed part of a response, or raises if its signature is wrong."""
    config = AlipayClientConfig()
    config.server_url = "http://127.0.0.1:1"  # never called; replaces the live default
    config.alipay_public_key = public_key
    THREAD_LOCAL.logger, THREAD_LOCAL.uuid = None, ""
    client = DefaultAlipayClient(config)
    return str(client._DefaultAlipayClient__parse_response(body.encode()))


def answer(request: dict[str, str]) -> dict[str, str]:
    """Verifies a form or response with one key, and signs it again with another."""
    public_key = Path(request["verify_with"]).read_text().strip()
    private_key = Path(request["sign_with"]).read_text().strip()
    if request["op"] == "response":
        content = parse_response(public_key, request["body"])
    else:
        params = dict(parse_qsl(request["body"]))
        signature = params.pop("sign")
        if request["op"] == "callback":
            del params["sign_type"]
        content = get_sign_content(params)
        if not verify_with_rsa(public_key, content.encode(), signature):
            raise ValueError("wrong signature")
    return {"content": content, "sign": sign_with_rsa2(private_key, content, "utf-8")}


if __name__ == "__main__":
    for line in sys.stdin:
        print(json.dumps(answer(json.loads(line))), flush=True)
