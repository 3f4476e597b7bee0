// Calls the coordinator that served the page. All URLs are relative, so a proxy may add a prefix.

/** @typedef {{authenticated: boolean, name: string, role: string, how: string, oidc: boolean, mfa_at: number}} Session */

/**
 * What every page receives.
 * @typedef {object} Context
 * @property {URLSearchParams} params
 * @property {AbortSignal} signal Aborted when the user leaves the page.
 * @property {ApiInfo} info
 * @property {Session} session
 * @property {string[]} regions
 * @property {string} locked Why the user cannot change anything, or "".
 */

export class ApiError extends Error {
  /** @param {ApiProblem} problem */
  constructor(problem) {
    super(problem.error);
    this.problem = problem;
  }
}

/**
 * @template T
 * @param {string} path Relative to the admin address.
 * @param {RequestInit} init
 * @returns {Promise<T>}
 */
export async function request(path, init = {}) {
  const unknown = init.method === "POST" ? " The request may still have taken effect." : "";
  let response;
  try {
    response = await fetch("../" + path, init);
  } catch (error) {
    if (error instanceof DOMException && error.name === "AbortError") throw error;
    throw new ApiError({ code: "unreachable", error: "This coordinator does not answer. If its region is down, open the console of another region." + unknown });
  }
  const text = await response.text();
  if (response.status === 401 && !path.startsWith("auth/")) dispatchEvent(new Event("signedout"));
  if (!response.headers.get("Content-Type")?.includes("json")) {
    throw new ApiError({ code: "unavailable", error: `The server answered ${response.status}: ${text.slice(0, 200)}${unknown}` });
  }
  if (!response.ok) throw new ApiError(JSON.parse(text));
  return JSON.parse(text);
}

/** @param {Record<string, string | number | undefined>} values Empty values are left out. */
export function query(values) {
  const params = new URLSearchParams();
  for (const [name, value] of Object.entries(values)) if (value !== undefined && value !== "") params.set(name, String(value));
  return params.size ? "?" + params.toString() : "";
}

/**
 * @template T
 * @param {string} path
 * @param {AbortSignal} [signal]
 * @returns {Promise<T>}
 */
export const get = (path, signal) => request("v1/control/" + path, { signal: signal ?? null });

/**
 * @template T
 * @param {string} path
 * @param {object} body
 * @returns {Promise<T>}
 */
export const post = (path, body) => request("v1/control/" + path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });

/**
 * The address of a page.
 * @param {string} page
 * @param {Record<string, string | number | undefined>} params
 */
export const link = (page, params = {}) => "#/" + page + query(params);
