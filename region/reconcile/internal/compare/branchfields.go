package compare

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file names the fields in which a participant's rows of a branch differ from the decision and the payload.

// endState is the state that the decision requires of a hold.
func (c *branchCase) endState() string {
	if c.tx.Commit {
		return "posted"
	}
	return "voided"
}

// entryProblem says why a branch has no effect behind its barrier row.
func (c *branchCase) entryProblem() string {
	switch {
	case c.in.Books != nil && c.in.Books.Damaged != nil:
		return "its entry was altered"
	case c.state == "":
		return "its entry is missing"
	}
	return "its entry is still " + c.state
}

// compareBranch shows a participant's rows beside the decision and the payload's effects.
func (c *branchCase) compareBranch(f *findings.Finding) {
	actual := map[string]any{"confirmed": c.confirmed, "cancelled": c.cancelled}
	expected := map[string]any{"confirmed": c.tx.Commit, "cancelled": !c.tx.Commit}
	if books := c.in.Books; books != nil {
		actual["state"], expected["state"] = books.State, c.endState()
		if c.tx.Commit {
			actual["postings"], expected["postings"] = books.Entries, c.want.Legs
		}
		if d := books.Damaged; d != nil {
			if actual["state"] = d.State; c.tx.Commit {
				actual["postings"] = []protocol.Effect{d.Effect}
			}
		}
	}
	findings.SetComparison(f, "", actual, expected, "the transaction's decision")
	found := append(c.entryDifferences(), barrierDifferences(c.tx.Commit, c.in.Ops)...)
	if f.Class == findings.NeverTried {
		found = append(found, rowdiff.Lost("barrier (try row)"))
	}
	findings.SetDifferences(f, found...)
}

func barrierDifferences(commit bool, ops map[string]string) (found []rowdiff.Difference) {
	wanted, opposite := "cancel", "confirm"
	if commit {
		wanted, opposite = opposite, wanted
	}
	if _, has := ops[opposite]; has {
		found = append(found, rowdiff.Of("barrier ("+opposite+" row)", rowdiff.Present, rowdiff.Missing))
	}
	if _, has := ops[wanted]; !has {
		found = append(found, rowdiff.Lost("barrier ("+wanted+" row)"))
	}
	return found
}

func (c *branchCase) entryDifferences() []rowdiff.Difference {
	switch b := c.in.Books; {
	case b == nil, b.State == "" && !c.tx.Commit:
		return nil
	case b.Damaged != nil:
		return c.damageOf(b.Damaged)
	case b.State == "":
		expected := "posted"
		if len(c.want.Legs) > 0 {
			expected = "one that " + c.want.Legs[0].String()
		}
		return []rowdiff.Difference{rowdiff.Of("entry", rowdiff.Missing, expected)}
	case b.State != c.endState():
		return []rowdiff.Difference{rowdiff.Of("entry.state", b.State, c.endState())}
	case c.tx.Commit && len(c.want.Legs) == 1:
		return postingDifferences(b, c.want.Legs[0])
	}
	return nil
}

// damageOf compares an altered row with the journal. The row's time and risk epoch have no second record, so only its checksum shows their change.
func (c *branchCase) damageOf(d *protocol.DamagedEntry) (found []rowdiff.Difference) {
	const table = "lockstep_entry"
	if len(c.want.Legs) == 1 {
		found = rowdiff.Values(table, d.Effect, c.want.Legs[0])
	}
	if d.State != c.endState() {
		found = append(found, rowdiff.Of(table+".state", d.State, c.endState()))
	}
	if handler := strings.Trim(strings.TrimSuffix(c.rest, "confirm"), "/"); strings.Trim(d.Handler, "/") != handler {
		found = append(found, rowdiff.Of(table+".handler", d.Handler, handler))
	}
	switch {
	case len(found) > 0: // A compact payload refers to the row's account, and would repeat its change.
	case !json.Valid([]byte(d.Payload)):
		found = append(found, rowdiff.Of(table+".payload", d.Payload, string(c.b.Payload)))
	default: // The participant stores the payload in its own encoding, so a field that only one side has proves nothing.
		found = slices.DeleteFunc(rowdiff.JSON(table+".payload", d.Payload, string(c.b.Payload)), func(d rowdiff.Difference) bool {
			return d.Actual == rowdiff.Missing || d.Expected == rowdiff.Missing || d.Actual == d.Expected
		})
	}
	if len(found) == 0 {
		found = append(found, rowdiff.Of(table+".checksum (of all columns, with changed_ms and risk_epoch)", d.Checksum, d.Computed))
	}
	return found
}

// postingDifferences compares a ledger's transfer and its two entries with the one side that the payload names.
func postingDifferences(b *protocol.Books, want protocol.Effect) (found []rowdiff.Difference) {
	if len(b.Legs) != 1 || len(b.Entries) != 2 {
		return rowdiff.Values("", map[string]int{"transfers": len(b.Legs), "entries": len(b.Entries)}, map[string]int{"transfers": 1, "entries": 2})
	}
	actual, expected := b.Legs[0], b.Legs[0]
	expected.Amount, expected.Currency = want.Amount, want.Currency
	if want.Debit {
		expected.Debit = want.Account
	} else {
		expected.Credit = want.Account
	}
	found = rowdiff.Values("transfer", actual, expected)
	for _, e := range b.Entries {
		side, account := "credit", expected.Credit
		if e.Debit {
			side, account = "debit", expected.Debit
		}
		found = append(found, rowdiff.Values(side+" entry", e, protocol.Effect{Account: account, Amount: want.Amount, Currency: want.Currency, Debit: e.Debit})...)
	}
	if b.Entries[0].Debit == b.Entries[1].Debit {
		found = append(found, rowdiff.Of("entry.debit", fmt.Sprint(b.Entries[0].Debit, " in both"), "true in one"))
	}
	if len(b.Again) > 0 {
		found = append(found, rowdiff.Of("postings of the branch", 1+len(b.Again), 1))
	}
	if len(found) == 0 && b.Altered {
		found = append(found, rowdiff.Of("transfer (accounts)", actual.Debit+" to "+actual.Credit, "those that the try's digest covers"))
	}
	return found
}

// rowNames lists a branch's barrier rows.
func rowNames(ops map[string]string) string {
	if len(ops) == 0 {
		return "none"
	}
	return strings.Join(slices.Sorted(maps.Keys(ops)), ", ")
}
