// Client for Lockstep's coordinators and its sidecar. See docs/clients.md.

export { Account, type AccountId, accountId } from "./account.js";
export { Client, type ExecuteOptions } from "./client.js";
export { AbortedError, KeyReusedError, LockstepError, OutcomeUnknownError, RefusedError, RequestRejectedError } from "./errors.js";
export type { Outcome, Phase, Refusal, RefusalCode } from "./outcome.js";
export type { CallOptions, Settings } from "./settings.js";
export { type Adoption, Sidecar } from "./sidecar.js";
export type { Branch, Message } from "./transaction.js";
