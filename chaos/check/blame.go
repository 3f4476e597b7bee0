package check

import (
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

// This file finds the requests and branches behind an invariant's row, by the ids in that row.

// blame names the request and the branch, or all that are possible.
func (v *view) blame(reading *Reading, row []string) string {
	for i := range v.Ops {
		op := &v.Ops[i]
		isRehearsed := op.Gid == reading.After
		isInRow := reading.After == "" && slices.Contains(row, op.Gid)
		if op.Kind != history.Read && (isRehearsed || isInRow) {
			return v.blameTransaction(op, reading.Participant, row)
		}
	}
	if suspects := v.suspects(reading.Participant, row); len(suspects) > 0 {
		return "the row's ids were used by " + strings.Join(suspects, "; ")
	}
	return "no request is known, because the row has no gid, account or generated id"
}

// blameTransaction narrows a transaction down to the branches whose branch id, or else whose other ids, are in the row.
func (v *view) blameTransaction(op *history.Op, participant string, row []string) string {
	branches := v.sentBranches(op)
	for _, matches := range []func(history.Branch) bool{
		func(b history.Branch) bool { return b.Participant == participant },
		func(b history.Branch) bool { return slices.Contains(row, b.ID) },
		func(b history.Branch) bool { return slices.Contains(row, b.Account) },
		func(b history.Branch) bool { return usesAny(b, row) },
	} {
		if matching := slices.DeleteFunc(slices.Clone(branches), func(b history.Branch) bool { return !matches(b) }); len(matching) > 0 {
			branches = matching
		}
	}
	var names, payloads []string
	for _, b := range branches {
		names, payloads = append(names, b.Name), append(payloads, b.Payload)
	}
	outcome := v.outcome[op.Gid]
	if outcome == history.None {
		outcome = op.Value
	}
	details := strings.Fields(op.Gid + " " + string(outcome))
	if op.Request != nil {
		details = append(details, "with", strings.Join(payloads, " and "))
	}
	return requestName(op) + ", branch " + strings.Join(slices.Compact(names), " or ") + " (" + strings.Join(details, " ") + ")"
}

// suspects lists each request and branch that has used one of some ids at a participant.
func (v *view) suspects(participant string, ids []string) []string {
	found := map[string]bool{}
	for i := range v.Ops {
		op := &v.Ops[i]
		if op.Kind == history.Read {
			continue
		}
		for _, b := range v.sentBranches(op) {
			if b.Participant == participant && usesAny(b, ids) {
				found[requestName(op)+", branch "+b.Name] = true
			}
		}
	}
	return sorted(found)
}

func usesAny(b history.Branch, ids []string) bool {
	return slices.ContainsFunc(ids, func(id string) bool { return id != "" && id == b.Account || slices.Contains(b.IDs, id) })
}

func requestName(op *history.Op) string {
	if op.Request == nil {
		return "the suite's transfer"
	}
	return "request " + op.Request.Name
}

// sentBranches returns a request's branches, or a transfer's pay and receive at each participant.
func (v *view) sentBranches(op *history.Op) (sent []history.Branch) {
	if op.Request != nil {
		return op.Request.Branches
	}
	for _, m := range v.Members {
		if !m.NoBalance {
			sent = append(sent, history.Branch{ID: m.Prefix + "pay", Name: "pay", Participant: m.Name, Account: op.From},
				history.Branch{ID: m.Prefix + "receive", Name: "receive", Participant: m.Name, Account: op.To})
		}
	}
	return sent
}
