// One HTTP exchange with one address, within a time limit.

import { readFileSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { text } from "node:stream/consumers";
import { createSecureContext } from "node:tls";
import { decodeObject, type Json } from "./json.js";
import type { Settings } from "./settings.js";

// Servers and proxies close idle connections, and a request on a closed one has an unknown outcome.
const pooling = { keepAlive: true, timeout: 4000 };

export interface Request {
  method: string;
  path: string;
  body?: string;
  writes: boolean;
}

export interface Response {
  status: number;
  text: string;
  json: Json;
  retryAfterMs: number;
}

/** An attempt got no final answer. */
export class NoAnswerError extends Error {
  constructor(message: string, readonly sent = true) {
    super(message);
  }
}

export class Endpoint {
  readonly #address: URL;
  readonly #isHttps: boolean;
  readonly #agent: http.Agent;
  readonly #headers: Record<string, string>;

  constructor(readonly url: string, { token, caFile, certFile, keyFile, headers }: Settings) {
    check(/^https?:\/\/[^\s@?#,]+$/.test(url), "each URL must be http://HOST or https://HOST, with an optional port and path");
    this.#address = new URL(url);
    this.#isHttps = this.#address.protocol === "https:";
    this.#headers = { ...headers, "Content-Type": "application/json" };
    if (token) {
      check(/^[!-~]+$/.test(token.trim()), "token must be one word of ASCII characters");
      check(this.#isHttps || /^(localhost|127(\.\d+){3}|\[::1\])$/.test(this.#address.hostname), "token would be sent unencrypted; use https://");
      this.#headers.Authorization = `Bearer ${token.trim()}`;
    }
    check(!keyFile || Boolean(certFile), "keyFile requires certFile");
    check(this.#isHttps || !(caFile || certFile), "caFile and certFile require https:// URLs");
    const [ca, cert, key] = [caFile, certFile, keyFile ?? certFile].map((file) => (file ? readFileSync(file) : undefined));
    this.#agent = this.#isHttps ? new https.Agent({ ...pooling, secureContext: createSecureContext({ ca, cert, key }) }) : new http.Agent(pooling);
  }

  send({ method, path, body }: Request, ms: number, signal?: AbortSignal): Promise<Response> {
    const options = { method, path: this.#address.pathname.replace(/\/+$/, "") + path, headers: this.#headers, agent: this.#agent, signal };
    return new Promise((resolve, reject) => {
      const request = (this.#isHttps ? https : http).request(this.#address, options);
      const timer = setTimeout(() => fail(new Error(`no answer within ${Math.round(ms)} ms`)), ms);
      let sent = false;
      function fail(error: NodeJS.ErrnoException): void {
        clearTimeout(timer);
        request.destroy();
        reject(new NoAnswerError(error.message || String(error.code), sent));
      }
      request.on("error", fail).on("socket", (socket) => {
        sent = !socket.connecting;
        if (!sent) {
          socket.once(this.#isHttps ? "secureConnect" : "connect", () => (sent = true));
        }
      });
      request.on("response", (response) => text(response).then((content) => {
        clearTimeout(timer);
        const seconds = /^\d{1,6}$/.exec(response.headers["retry-after"] ?? "")?.[0] ?? 0;
        resolve({ status: response.statusCode ?? 0, text: content, json: decodeObject(content) ?? {}, retryAfterMs: 1000 * Number(seconds) });
      }).catch(fail));
      request.end(body);
    });
  }
}

function check(condition: boolean, problem: string): void {
  if (!condition) {
    throw new RangeError(problem);
  }
}
