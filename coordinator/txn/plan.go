package txn

import (
	"bytes"
	"encoding/json"
	"slices"
)

// planPrefix starts a payload to which package region/plans has attached a plan. This package imports only the standard library.
const planPrefix = `{"lockstep_plan":`

func hasPlan(payload []byte) bool { return bytes.HasPrefix(payload, []byte(planPrefix)) }

// withoutPlan returns the payload that the client has sent.
func withoutPlan(payload []byte) []byte {
	rest, isPlanned := bytes.CutPrefix(payload, []byte(planPrefix))
	if !isPlanned {
		return payload
	}
	var plan json.RawMessage
	decoder := json.NewDecoder(bytes.NewReader(rest))
	if decoder.Decode(&plan) != nil {
		return payload
	}
	return slices.Concat([]byte("{"), bytes.TrimPrefix(rest[decoder.InputOffset():], []byte(",")))
}

// PartOf returns the number of the part that a payload's plan is, or 0; see plans.Part.
func PartOf(payload []byte) int {
	var part struct {
		Number int `json:"lockstep_part"`
	}
	rest, isPlanned := bytes.CutPrefix(payload, []byte(planPrefix))
	if !isPlanned || !bytes.Contains(rest, []byte(`"lockstep_part":`)) || json.NewDecoder(bytes.NewReader(rest)).Decode(&part) != nil {
		return 0
	}
	return part.Number
}

// asSent removes what the parts of plans have added to a request's branches. The added branches are the last.
func asSent(branches []Branch) []Branch {
	if !slices.ContainsFunc(branches, func(b Branch) bool { return PartOf(b.Payload) > 0 }) {
		return branches
	}
	var sent []Branch
	for _, b := range branches {
		part := PartOf(b.Payload)
		if part > 1 {
			break
		}
		if part == 1 {
			b.Account = ""
		}
		sent = append(sent, b)
	}
	for i := range sent {
		sent[i].After = slices.DeleteFunc(slices.Clone(sent[i].After), func(index int) bool { return index >= len(sent) })
	}
	return sent
}
