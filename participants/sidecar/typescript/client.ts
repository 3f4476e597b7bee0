// Books a seat for credits and points, in one transaction of three services: client.js COORDINATOR_URL[,URL...] KEY SEAT PASSENGER.

import { AbortedError, Client, type Outcome, OutcomeUnknownError } from "@lockstep-tx/client";

const [urls = "", key = "", seat = "", passenger = ""] = process.argv.slice(2);
const client = new Client(urls, { onFailure: (url, error) => console.error(`${url} gave no final answer: ${error.message}`) });

// book repeats the same request until a coordinator gives its outcome, because an error may hide a commit.
async function book(): Promise<Outcome> {
  try {
    return await client.execute(`{${passenger}}${key}`, [ // The prefix keeps it in the passenger's region.
      { id: "seats", participant: "seats", name: "book", payload: { seat, passenger } },
      { id: "credits", participant: "credits", name: "spend", payload: { user: passenger, amount: 80 } },
      { id: "points", participant: "points", name: "redeem", payload: { member: passenger, points: 20, reason: `seat ${seat}` } },
    ], { wait: "settled" });
  } catch (error) {
    if (error instanceof AbortedError) {
      return error.outcome;
    }
    if (error instanceof OutcomeUnknownError) {
      return book();
    }
    throw error;
  }
}

const outcome = await book();
console.log(outcome.committed ? "PHASE_COMMITTED" : outcome.phase, outcome.reason);
