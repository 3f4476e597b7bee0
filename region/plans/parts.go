package plans

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// This file lets one plan change several accounts. The coordinator stores one branch for each part.

// PartsHeader is set by a coordinator that stores every part. Any other would run only a fraction of the plan.
const PartsHeader = "Lockstep-Plan-Parts"

const partsPrefix = `{"lockstep_parts":`

// Part is the plan for one account. That plan has the member lockstep_part with the part's number, which starts at 1.
// The first part's account must depend only on the payload, and its plan must differ whenever any part does.
type Part struct {
	Account string          `json:"account"`
	Plan    json.RawMessage `json:"plan"`
}

// Join returns the answer for a plan with parts.
func Join(parts []Part) (json.RawMessage, error) {
	list, err := json.Marshal(parts)
	return slices.Concat([]byte(partsPrefix), list, []byte("}")), err
}

// HasParts reports whether Join has made a plan.
func HasParts(plan json.RawMessage) bool { return bytes.HasPrefix(plan, []byte(partsPrefix)) }

// Split reverses Join.
func Split(plan json.RawMessage) ([]Part, error) {
	var joined struct {
		Parts []Part `json:"lockstep_parts"`
	}
	if err := json.Unmarshal(plan, &joined); err != nil {
		return nil, fmt.Errorf("decode the parts of the plan: %w", err)
	}
	if len(joined.Parts) == 0 {
		return nil, errors.New("the plan has an empty list of parts")
	}
	for i, part := range joined.Parts {
		if part.Account == "" || PartNumber(part.Plan) != i+1 {
			return nil, fmt.Errorf("part %d of the plan lacks its account or its number", i+1)
		}
	}
	return joined.Parts, nil
}

// PartNumber returns 0 for a plan that is not a part.
func PartNumber(plan json.RawMessage) int {
	var part struct {
		Number int `json:"lockstep_part"`
	}
	if !bytes.Contains(plan, []byte(`"lockstep_part":`)) || json.Unmarshal(plan, &part) != nil {
		return 0
	}
	return part.Number
}
