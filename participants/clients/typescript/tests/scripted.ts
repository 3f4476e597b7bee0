// A region that gives scripted answers.

import { once } from "node:events";
import * as http from "node:http";
import * as https from "node:https";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";

export interface Step {
  status?: number;
  body?: string | object;
  retry_after?: string;
  fault?: "dead" | "drop" | "hang" | "trickle";
}

export const committed: Step = { status: 200, body: { gid: "g", phase: "PHASE_COMMITTED" } };

/** Takes one step for each request, and repeats the last. */
export async function startRegion(t: TestContext, steps: Step[], tls?: https.ServerOptions) {
  const requests: { line: string; body: string; port?: number; token?: string }[] = [];
  const handle: http.RequestListener = async (request, response) => {
    const { status = 200, body = "", retry_after = "", fault } = steps[Math.min(requests.length, steps.length - 1)] ?? {};
    requests.push({ line: `${request.method} ${request.url}`, port: request.socket.remotePort, token: request.headers.authorization, body: await text(request) });
    if (fault === "drop") {
      response.destroy();
    } else if (fault === "trickle") {
      const timer = setInterval(() => response.write(" "), 100);
      response.on("close", () => clearInterval(timer));
    } else if (fault !== "hang") {
      response.writeHead(status, { "Retry-After": retry_after }).end(typeof body === "string" ? body : JSON.stringify(body));
    }
  };
  const server = tls ? https.createServer(tls, handle) : http.createServer(handle);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `${tls ? "https" : "http"}://127.0.0.1:${(server.address() as AddressInfo).port}`;
  t.after(() => server.close().closeAllConnections());
  if (steps[0]?.fault === "dead") {
    server.close();
  }
  return { url, requests };
}
