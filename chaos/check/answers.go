package check

import (
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

// Request is one idempotency key with every answer that its client received, in order.
type Request struct {
	Key string `json:"key"`
	// Effects are the changes of a commit, by account.
	Effects map[string]int64 `json:"effects"`
	Answers []Answer         `json:"answers"`
	// Settled means that a settlement reported the request, so an abort may have become a commit.
	Settled bool `json:"settled,omitempty"`
	// OperatorAborted means that an operator aborted it while it was in doubt, so a commit may have been reported as an abort until then.
	OperatorAborted bool `json:"operator_aborted,omitempty"`
}

// Answer is the result of one attempt. An attempt with neither Value nor Rejected was retryable.
type Answer struct {
	Stage    string        `json:"stage"`
	Region   string        `json:"region"`
	Value    history.Value `json:"value,omitempty"`
	Rejected bool          `json:"rejected,omitempty"`
	Error    string        `json:"error,omitempty"`
	Sent     time.Time     `json:"sent,omitzero"`
	Took     time.Duration `json:"took_ns,omitempty"`
	// FromHome and ToHome owned the slots of the buyer and the merchant when the attempt was sent. An unused account has none.
	FromHome string `json:"from_home,omitempty"`
	ToHome   string `json:"to_home,omitempty"`
	// Measured means that the attempt counts for the scenario's availability.
	Measured bool `json:"measured,omitempty"`
}

// Retries is the evidence of clients that repeat each request until they have its outcome.
type Retries struct {
	Requests []Request        `json:"requests"`
	Opening  map[string]int64 `json:"opening"`
	// Balances are the final balances by region and account.
	Balances map[string]map[string]int64 `json:"balances"`
}

// RetriesID is the ID of Retries.Check. IDs omits it, because only scenarios with retrying clients run it.
const RetriesID = "I15"

// Check (I15) compares the answers to each request with each other, and with each account in each region.
func (e *Retries) Check() Result {
	r := Result{ID: RetriesID, Title: "every account in every region matches the outcomes that clients received", Required: true}
	moved, repeated := map[string]int64{}, 0
	for _, request := range e.Requests {
		r.Examined++
		if request.outcome(&r) != history.Committed {
			continue
		}
		if len(request.Answers) > 1 {
			repeated++
		}
		for account, amount := range request.Effects {
			if _, ok := e.Opening[account]; !ok {
				r.bad("%s changes %s, which has no opening balance", request.Key, account)
			}
			moved[account] += amount
		}
	}
	for _, region := range sorted(e.Balances) {
		for _, account := range sorted(e.Opening) {
			r.Examined++
			if have, ok := e.Balances[region][account]; !ok {
				r.bad("%s: account %s is missing", region, account)
			} else if want := e.Opening[account] + moved[account]; have != want {
				r.bad("%s: %s has %d, but the outcomes that clients received add up to %d", region, account, have, want)
			}
		}
	}
	r.arm(repeated, 1, "committed requests repeated")
	r.Armed = r.Armed && len(e.Balances) > 1
	return r
}

// outcome returns a request's last outcome and reports the answers that contradict an earlier one.
func (q *Request) outcome(r *Result) history.Value {
	var last Answer
	committed := false
	for _, a := range q.Answers {
		if a.Rejected {
			r.bad("%s was rejected in %s (%s): %s", q.Key, a.Region, a.Stage, a.Error)
		}
		if a.Value == history.None {
			continue
		}
		excused := q.Settled && (a.Value == history.Committed || q.OperatorAborted)
		if last.Value != history.None && last.Value != a.Value && !excused {
			r.bad("%s was %s in %s (%s), then %s in %s (%s)", q.Key, last.Value, last.Region, last.Stage, a.Value, a.Region, a.Stage)
		}
		last, committed = a, committed || a.Value == history.Committed
	}
	switch {
	case last.Value == history.None:
		r.bad("%s never got an outcome", q.Key)
	case committed && last.Value != history.Committed:
		r.bad("%s was committed, but its last answer is %s", q.Key, last.Value)
	}
	return last.Value
}
