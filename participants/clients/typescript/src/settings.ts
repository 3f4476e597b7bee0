// How to reach a deployment, and how long to wait for it.

export interface Settings {
  /** A bearer token. */
  token?: string;
  /** A PEM file with the CAs to trust instead of Node's. */
  caFile?: string;
  /** A PEM file with a client certificate, and with its key unless keyFile is set. */
  certFile?: string;
  keyFile?: string;
  /** Sent with each request, for example for a gateway. */
  headers?: Record<string, string>;
  /** The limit for all attempts of a call. The default is 60,000. */
  timeoutMs?: number;
  /** The time after which an attempt is abandoned for the next address. The default is 5,000. */
  attemptTimeoutMs?: number;
  /** Called for each attempt without a final answer, for your log. */
  onFailure?: (url: string, error: Error) => void;
}

export interface CallOptions {
  /** Replaces the client's timeoutMs. */
  timeoutMs?: number;
  /** Ends the call with OutcomeUnknownError. It does not abort a transaction. */
  signal?: AbortSignal;
}

/** Checks a duration. Node fires a timer of 2^31 ms or more at once. */
export function positive(name: string, ms: number): number {
  if (!(ms > 0 && ms < 2 ** 31)) {
    throw new RangeError(`${name} must be positive, and below 2^31`);
  }
  return ms;
}
