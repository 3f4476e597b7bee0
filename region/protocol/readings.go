package protocol

import "encoding/json"

// This file has the messages with which a coordinator learns that a read or a refusal may have preceded a confirm.

const (
	// ListHoldsHeader is true on a request to Read that also wants the accounts' holds. The answer is then an array of Readings.
	// A participant that ignores the header answers with an object, as usual.
	ListHoldsHeader = "Lockstep-List-Holds"
	// HeldAccountHeader is in the answer to a refused try whose account had holds. It has the account's id, escaped as in a URL's query.
	HeldAccountHeader = "Lockstep-Held-Account"
)

// Reading is an account's state and all of its holds, from one snapshot of its home.
type Reading struct {
	Account string          `json:"account"`
	State   json.RawMessage `json:"state"`
	Holds   []BranchKey     `json:"holds,omitempty"`
}
