// Sends the same bytes to one region after another until one gives a final answer.

import { setTimeout as sleep } from "node:timers/promises";
import { Endpoint, NoAnswerError, type Request, type Response } from "./endpoint.js";
import { KeyReusedError, OutcomeUnknownError, RequestRejectedError } from "./errors.js";
import { type CallOptions, positive, type Settings } from "./settings.js";

// An address that has failed is asked last for this long, so that not every call waits for it.
const avoidMs = 30_000;
const denials: Record<number, string> = { 401: "unauthenticated", 403: "permission_denied" };

type Reader<T> = (response: Response) => T;

interface Region {
  readonly endpoint: Endpoint;
  avoidUntil: number;
}

/** Returns the error for a response that is neither a result nor one of the API's own rejections. */
export function unexpected(response: Response): Error {
  const text = response.text.trim().slice(0, 500);
  const denial = denials[response.status];
  return denial ? new RequestRejectedError(denial, text) : new NoAnswerError(`status ${response.status}: ${text}`);
}

export class Regions {
  readonly #regions: Region[];
  readonly #timeoutMs: number;
  readonly #attemptMs: number;
  readonly #onFailure: Settings["onFailure"];

  constructor(urls: string | readonly string[], settings: Settings) {
    if (urls.length === 0) {
      throw new RangeError("urls must not be empty");
    }
    this.#regions = (typeof urls === "string" ? urls.split(",") : urls).map((url) => ({ endpoint: new Endpoint(url.trim(), settings), avoidUntil: 0 }));
    this.#timeoutMs = positive("timeoutMs", settings.timeoutMs ?? 60_000);
    this.#attemptMs = positive("attemptTimeoutMs", settings.attemptTimeoutMs ?? 5000);
    this.#onFailure = settings.onFailure;
  }

  call<T>(request: Request, read: Reader<T>, { timeoutMs = this.#timeoutMs, signal }: CallOptions): Promise<T> {
    const now = performance.now();
    const order = [...this.#regions].sort((a, b) => Math.max(a.avoidUntil, now) - Math.max(b.avoidUntil, now));
    // Even a short deadline leaves time for every region.
    return this.#repeat(order, request, read, timeoutMs, Math.min(this.#attemptMs, timeoutMs / order.length), signal);
  }

  /** Calls only the first address, and lets one attempt take all of the time. */
  callFirst<T>(request: Request, read: Reader<T>, timeoutMs: number, signal?: AbortSignal): Promise<T> {
    return this.#repeat(this.#regions.slice(0, 1), request, read, timeoutMs, timeoutMs, signal);
  }

  async #repeat<T>(order: Region[], request: Request, read: Reader<T>, timeoutMs: number, attemptMs: number, signal?: AbortSignal): Promise<T> {
    const deadline = performance.now() + positive("timeoutMs", timeoutMs);
    const turns = order.map((region) => ({ region, due: 0, backoffMs: 100, failure: "not asked" }));
    let mayHaveRun = false;
    for (;;) {
      const turn = turns.reduce((first, other) => (other.due < first.due ? other : first));
      const { region, region: { endpoint } } = turn;
      if (Math.max(turn.due, performance.now()) >= deadline) {
        const failures = turns.map((each) => `${each.region.endpoint.url}: ${each.failure}`);
        throw new OutcomeUnknownError(`the outcome is unknown; repeat the same request. ${failures.join("; ")}`);
      }
      let pauseMs = turn.backoffMs * (0.5 + Math.random() / 2);
      try {
        if (turn.due > 0) {
          await sleep(Math.max(0, turn.due - performance.now()), undefined, { signal });
        }
        const response = await endpoint.send(request, Math.max(1, Math.min(attemptMs, deadline - performance.now())), signal);
        pauseMs = Math.max(pauseMs, response.retryAfterMs);
        region.avoidUntil = 0;
        return read(response);
      } catch (error) {
        if (signal?.aborted) {
          throw new OutcomeUnknownError("the call was cancelled, and its outcome is unknown; repeat the same request", { cause: signal.reason });
        }
        if (mayHaveRun && error instanceof RequestRejectedError && !(error instanceof KeyReusedError)) {
          throw new OutcomeUnknownError(`an attempt may have taken effect before ${endpoint.url} rejected its repeat: ${error.message}`, { cause: error });
        }
        if (!(error instanceof NoAnswerError)) {
          throw error;
        }
        this.#onFailure?.(endpoint.url, error);
        mayHaveRun ||= request.writes && error.sent;
        region.avoidUntil = performance.now() + avoidMs;
        turn.failure = error.message;
        turn.due = performance.now() + pauseMs;
        turn.backoffMs = Math.min(2 * turn.backoffMs, 1600);
      }
    }
  }
}
