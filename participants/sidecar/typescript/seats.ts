// A seat service. It makes the plans of the branches book and return; its sidecar owns the tables.

import { createServer } from "node:http";
import { json } from "node:stream/consumers";

// Change it whenever a payload gets another plan.
const version = "1";

interface Plan {
  replace: Record<string, { from: string; to: string }>;
  append: Record<string, Record<string, string | number>>;
}

const plans = new Map<string | undefined, (passenger: string) => Plan>([
  ["/plans/book", (passenger) => ({
    replace: { passenger: { from: "", to: passenger } },
    append: { bookings: { passenger, event: "booked" } },
  })],
  ["/plans/return", (passenger) => ({
    replace: { passenger: { from: passenger, to: "" } },
    append: { bookings: { passenger, event: "returned" } },
  })],
]);

function answer(path: string | undefined, payload: unknown): [status: number, body: object] {
  const plan = plans.get(path);
  const passenger = (payload as { passenger?: unknown } | null)?.passenger;
  if (plan === undefined) {
    return [404, { error: "no such branch" }];
  }
  if (typeof passenger !== "string" || passenger === "") {
    return [400, { error: "passenger must be a name" }];
  }
  return [200, { ...plan(passenger), version }];
}

createServer(async (request, response) => {
  const [status, body] = await json(request).then(
    (payload) => answer(request.url, payload),
    (error: unknown): [number, object] => [400, { error: String(error) }],
  );
  response.writeHead(status, { "Content-Type": "application/json" }).end(JSON.stringify(body));
}).listen(Number(process.argv[2]), "127.0.0.1");
