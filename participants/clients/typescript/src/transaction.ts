// The parts of a transaction, and their form in a request.

import { encode, type Json } from "./json.js";

export interface Branch {
  /** A registered participant's name, or a service's URL. */
  participant: string;
  name: string;
  payload: object;
  /** The default is the branch's position, from "1". */
  id?: string;
  /** The ids of the branches whose tries come first. */
  after?: readonly string[];
  /** Adds the responses of those tries to this try's payload. */
  useResults?: boolean;
}

/** A message that is delivered at least once if the transaction commits. */
export interface Message {
  id: string;
  url: string;
  payload: object;
  /** Makes status 200 deliver the message even if the answer's body contains FAILURE or ONGOING. */
  ignoreBody?: boolean;
}

/** Takes the hash tag from the key itself. As a separate argument, it could differ in a repeat, which would then be charged again. */
export function keyFields(key: string): Json {
  if (key.trim() === "") {
    throw new RangeError("the idempotency key must not be empty; without it a repeat would start a second transaction");
  }
  const [, tag, rest = key] = /^\{([^{}]+)\}(.+)$/s.exec(key) ?? [];
  return { hash_tag: tag, idempotency_key: rest };
}

export function branchFields({ participant, name, payload, id, after = [], useResults = false }: Branch, index: number): Json {
  const url = `${participant.includes("://") ? participant.replace(/\/+$/, "") : `lockstep://${participant}`}/${name}`;
  return {
    id: id || String(index + 1), payload: base64(payload), after, use_results: useResults,
    try_url: `${url}/try`, confirm_url: `${url}/confirm`, cancel_url: `${url}/cancel`,
  };
}

export function messageFields({ id, url, payload, ignoreBody }: Message): Json {
  // An older coordinator refuses a request with the field ignore_body.
  return { id, url, payload: base64(payload), ...(ignoreBody && { ignore_body: true }) };
}

function base64(payload: object): string {
  return Buffer.from(encode(payload)).toString("base64");
}
