package txn

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/big"
	"slices"
	"strings"
)

// This file decides whether a transaction keeps the quantities that its participants have declared as conserved.

// ChangesBytesMax bounds Report.Changes.
const ChangesBytesMax = 1 << 10

// Report is what a participant has said about a branch that it holds or has refused.
type Report struct {
	// Participant identifies the service. It is also set if that service conserves nothing.
	Participant string
	// Changes is a JSON array of protocol.Change with every quantity that the service conserves, or "" if there is none.
	Changes string
	// Cause is the machine-readable cause of a refusal, or "". A refusal's report has nothing else.
	Cause string
}

// change is protocol.Change with its origin. This package imports only the standard library.
type change struct {
	Name     string `json:"name"`
	Currency string `json:"currency"`
	Amount   int64  `json:"amount"`
	Exempt   bool   `json:"exempt"`

	branch *Branch
}

// Imbalance explains why the reports of some branches do not balance, or returns "".
func Imbalance(branches []Branch) string {
	var all []change
	for i := range branches {
		b := &branches[i]
		if b.Report.Changes == "" {
			continue
		}
		var reported []change
		if len(b.Report.Changes) > ChangesBytesMax || json.Unmarshal([]byte(b.Report.Changes), &reported) != nil {
			return fmt.Sprintf("branch %q has reported its changes in an invalid form, or in more than %d bytes", string(b.ID), ChangesBytesMax)
		}
		for _, c := range reported {
			c.branch = b
			all = append(all, c)
		}
	}
	slices.SortStableFunc(all, func(x, y change) int { return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.Currency, y.Currency)) })
	for rest := all; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Name == rest[0].Name && rest[n].Currency == rest[0].Currency {
			n++
		}
		if !balances(rest[:n]) && isReportedByAll(rest[0].Name, branches, all) {
			return describeImbalance(rest[:n])
		}
		rest = rest[n:]
	}
	return ""
}

// balances accepts a transfer, in which all changes add up to zero, and an issue or a destruction, in which the others do.
func balances(changes []change) bool {
	var all, bound big.Int
	for _, c := range changes {
		amount := big.NewInt(c.Amount)
		all.Add(&all, amount)
		if !c.Exempt {
			bound.Add(&bound, amount)
		}
	}
	return all.Sign() == 0 || bound.Sign() == 0
}

// isReportedByAll is false while a declaration is being deployed: only some branches of a service then report the quantity,
// and their sum says nothing.
func isReportedByAll(name string, branches []Branch, all []change) bool {
	services, reporting := map[string]bool{}, map[*Branch]bool{}
	for _, c := range all {
		if c.Name == name {
			services[c.branch.Report.Participant], reporting[c.branch] = true, true
		}
	}
	for i := range branches {
		if b := &branches[i]; b.Report.Participant != "" && services[b.Report.Participant] && !reporting[b] {
			return false
		}
	}
	return true
}

func describeImbalance(changes []change) string {
	parts := make([]string, len(changes))
	for i, c := range changes {
		parts[i] = fmt.Sprintf("branch %q %+d", string(c.branch.ID), c.Amount)
	}
	quantity := strings.TrimSpace(changes[0].Name + " " + changes[0].Currency)
	return Clip(fmt.Sprintf("unbalanced: the changes of %s do not add up to zero: %s", quantity, strings.Join(parts, ", ")))
}
