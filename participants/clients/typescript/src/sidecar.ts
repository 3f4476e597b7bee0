// The sidecar's routes.

import { Account, type AccountId, accountId } from "./account.js";
import type { Response } from "./endpoint.js";
import { RequestRejectedError } from "./errors.js";
import { encode } from "./json.js";
import { explain } from "./outcome.js";
import { Regions, unexpected } from "./regions.js";
import type { CallOptions, Settings } from "./settings.js";

const rejections: Record<number, string> = {
  400: "invalid_argument", 404: "not_found", 409: "conflict", 413: "invalid_argument", 422: "invalid_argument", 501: "unimplemented",
};

/** The result of an adoption. Repeat it until it is complete. */
export interface Adoption {
  readonly rows: number;
  readonly adopted: number;
  readonly undelivered: number;
  readonly complete: boolean;
  readonly leftBehind: readonly string[];
  /** The sidecar's whole answer. */
  readonly details: Readonly<Record<string, unknown>>;
}

/** The sidecars of one file. Each method may throw RequestRejectedError or OutcomeUnknownError. */
export class Sidecar {
  private readonly regions: Regions;

  /** Takes the sidecars' addresses, nearest first, as a list or with commas between them. */
  constructor(urls: string | readonly string[], settings: Settings = {}) {
    this.regions = new Regions(urls, settings);
  }

  /** Returns an id that no region has handed out. */
  async newId(options: CallOptions = {}): Promise<string> {
    return this.regions.call({ method: "POST", path: "/ids", writes: false }, (response) => result<{ id: string }>(response, "id").id, options);
  }

  /** Creates a row in every region. A repeat with the same id and row changes nothing. */
  async open(account: AccountId, row: object = {}, options: CallOptions = {}): Promise<void> {
    return this.regions.call({ method: "POST", path: "/accounts", body: encode({ id: textOf(account), row }), writes: true }, done, options);
  }

  /** Returns undefined if the account is not open. */
  async read(account: AccountId, options: CallOptions = {}): Promise<Account | undefined> {
    return this.regions.call({ method: "GET", path: pathOf(account), writes: false }, accountOf, options);
  }

  /** Reads a row of a file with tables. Returns undefined if it does not exist. */
  async row(table: string, id: AccountId, options: CallOptions = {}): Promise<Account | undefined> {
    return this.regions.call({ method: "GET", path: `/tables/${segmentOf(table)}/${segmentOf(textOf(id))}`, writes: false }, accountOf, options);
  }

  /** Sets editable columns in every region. */
  async change(account: AccountId, row: object, options: CallOptions = {}): Promise<void> {
    return this.regions.call({ method: "PATCH", path: pathOf(account), body: encode({ row }), writes: true }, done, options);
  }

  /** Closes an empty account permanently. */
  async close(account: AccountId, options: CallOptions = {}): Promise<void> {
    return this.regions.call({ method: "POST", path: `${pathOf(account)}/close`, writes: true }, done, options);
  }

  /** Adopts the existing rows at the first URL. It never fails over, because another region has other rows. */
  async adopt({ timeoutMs = 3_600_000, signal }: CallOptions = {}): Promise<Adoption> {
    return this.regions.callFirst({ method: "POST", path: "/adoption", writes: true }, adoptionOf, timeoutMs, signal);
  }
}

function textOf(account: AccountId): string {
  return accountId(...[account].flat());
}

function pathOf(account: AccountId): string {
  return `/accounts/${segmentOf(textOf(account))}`;
}

function segmentOf(text: string): string {
  return encodeURIComponent(text).replaceAll(".", "%2E");
}

/** Tells the sidecar's own errors from a proxy's, whose 404 says nothing about an account. */
function isProblem(response: Response): boolean {
  return response.json.status === response.status && "detail" in response.json;
}

function failure(response: Response): Error {
  const general = rejections[response.status];
  if (!isProblem(response) || general === undefined) {
    return unexpected(response);
  }
  const { message, code } = explain(String(response.json.detail));
  return new RequestRejectedError(code || general, message);
}

function done(response: Response): void {
  if (response.status !== 204) {
    throw failure(response);
  }
}

function result<T>(response: Response, required: keyof T): T {
  if (response.status !== 200 || !(required in response.json)) {
    throw failure(response);
  }
  return response.json as T;
}

function accountOf(response: Response): Account | undefined {
  if (response.status === 404 && isProblem(response)) {
    return undefined;
  }
  const answer = result<{ id: string; row: Account["row"]; unsettled?: string[]; failed_region?: string }>(response, "row");
  return new Account(answer.id, answer.row, answer.unsettled, answer.failed_region);
}

function adoptionOf(response: Response): Adoption {
  const details = result<{ rows: number; adopted: number; undelivered: number; complete?: boolean; left_behind?: string[] | null }>(response, "adopted");
  const { rows, adopted, undelivered, complete = undelivered === 0 } = details;
  return { rows, adopted, undelivered, complete, leftBehind: details.left_behind ?? [], details };
}
