// The ways in which a call fails.

import type { Outcome, Refusal } from "./outcome.js";

/** The base of this library's errors. Do not treat it as "not paid": it includes OutcomeUnknownError. */
export class LockstepError extends Error {
  override readonly name: string = "LockstepError";
}

/** No region gave a final answer in time. The request may have taken effect, or may still: repeat it with the same key. */
export class OutcomeUnknownError extends LockstepError {
  override readonly name = "OutcomeUnknownError";
}

/** The transaction has aborted. Its key keeps that outcome, so another attempt needs a new key. */
export class AbortedError extends LockstepError {
  override readonly name: string = "AbortedError";

  constructor(readonly outcome: Outcome) {
    super(`transaction ${outcome.gid} has aborted: ${outcome.reason}`);
  }
}

/** The transaction has aborted because a participant refused its try. */
export class RefusedError extends AbortedError {
  override readonly name = "RefusedError";
  readonly code: Refusal["code"];

  constructor(outcome: Outcome, readonly refusal: Refusal) {
    super(outcome);
    this.code = refusal.code;
  }
}

/** The request is invalid or not allowed, and this call changed nothing. An earlier call with the same key is unaffected. */
export class RequestRejectedError extends LockstepError {
  override readonly name: string = "RequestRejectedError";

  constructor(readonly code: string, message: string) {
    super(message.startsWith(code) ? message : `${code}: ${message}`);
  }
}

/** The key belongs to a transaction with other contents. Client.lookup returns that transaction. */
export class KeyReusedError extends RequestRejectedError {
  override readonly name = "KeyReusedError";
}
