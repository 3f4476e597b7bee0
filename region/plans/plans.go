// Package plans is the part of the participant protocol that fixes what a branch does before its transaction starts.
//
// A participant that declares the capability plans turns a payload into a plan, possibly with code that is deployed separately.
// The coordinator stores the plan inside the branch's payload. Tries, confirms, replicas, failovers and repairs all receive that
// payload, so none of them depends on the code that made the plan. See docs/adr/0017-plans.md.
package plans

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
)

// Path takes a JSON array of at most MaxRequests Requests, and returns an Answer for each.
const (
	Path        = "/lockstep/plans"
	MaxRequests = 256
)

// Field is the first member of a payload that has a plan. Only a coordinator may add it.
const Field = "lockstep_plan"

// Conflict is in the error of a call whose branch the account's home has already posted with another plan.
const Conflict = "posted_with_another_plan"

// ErrConflict is the error of such a call.
var ErrConflict = errors.New(Conflict)

const prefix = `{"` + Field + `":`

// Request asks for the plan of one branch.
type Request struct {
	// Path is that of the branch's confirm, below the participant's endpoint.
	Path    string `json:"path"`
	Payload []byte `json:"payload"`
	// Gid and Branch are set if the client sends the try itself, and so without the plan. The participant must then use the
	// plan that it returns now for that try.
	Gid    string `json:"gid,omitempty"`
	Branch string `json:"branch,omitempty"`
	// Recall asks only for the plan with which that branch is held or posted. The Answer is empty if there is none.
	Recall bool `json:"recall,omitempty"`
}

// Answer has a plan or an error.
type Answer struct {
	Plan  json.RawMessage `json:"plan,omitempty"`
	Error string          `json:"error,omitempty"`
	// Invalid means that a repeat would get the same error.
	Invalid bool `json:"invalid,omitempty"`
}

// Has reports whether a payload has a plan. The test is exact, so no other spelling of Field counts as a plan anywhere.
func Has(payload []byte) bool { return bytes.HasPrefix(payload, []byte(prefix)) }

// Of returns the plan of a payload, or nil.
func Of(payload []byte) (plan json.RawMessage, _ error) {
	rest, isPlanned := bytes.CutPrefix(payload, []byte(prefix))
	if !isPlanned {
		return nil, nil
	}
	err := json.NewDecoder(bytes.NewReader(rest)).Decode(&plan)
	return plan, err
}

// Attach adds a plan to a payload, which must be a JSON object.
func Attach(payload []byte, plan json.RawMessage) ([]byte, error) {
	members, isObject := bytes.CutPrefix(bytes.TrimSpace(payload), []byte("{"))
	switch {
	case !isObject || !json.Valid(payload):
		return nil, errors.New("the payload must be a JSON object")
	case !json.Valid(plan):
		return nil, errors.New("the plan is not valid JSON")
	case bytes.TrimSpace(members)[0] != '}':
		members = slices.Concat([]byte(","), members)
	}
	return slices.Concat([]byte(prefix), bytes.TrimSpace(plan), members), nil
}
