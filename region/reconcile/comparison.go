package reconcile

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

// Comparison holds the two records of a finding, for display. Neither contains a payload.
type Comparison struct {
	// Actual is the record in the finding's region. It is null if that record is missing.
	Actual   json.RawMessage `json:"actual"`
	Expected json.RawMessage `json:"expected"`
	// Source says where Expected comes from.
	Source string `json:"source"`
}

// compare sets the finding's comparison. A record that cannot be encoded is shown as the error.
func (f *Finding) compare(actual, expected any, source string) {
	encode := func(record any) json.RawMessage {
		raw, err := json.Marshal(record)
		if err != nil {
			return strconv.AppendQuote(nil, err.Error())
		}
		return raw
	}
	f.Comparison = &Comparison{encode(actual), encode(expected), source}
}

// journalRecord leaves out a row's bodies. It returns nil for a missing row.
func journalRecord(row *engine.Row) any {
	if row == nil {
		return nil
	}
	whole, err := json.Marshal(row)
	if err != nil {
		return err.Error()
	}
	return map[string]any{
		"phase": row.Phase.String(), "decision_event": row.Decision.Seq, "decision_epoch": row.DecisionEpoch,
		"finish_event": row.Finish.Seq, "finish_epoch": row.FinishEpoch, "checksum": fmt.Sprintf("%.8x", sha256.Sum256(whole)),
	}
}

// compareBranch shows a participant's rows beside the decision and the payload's effects.
func (c *case3) compareBranch(f *Finding) {
	actual := map[string]any{"confirmed": c.confirmed, "cancelled": c.cancelled}
	expected := map[string]any{"confirmed": c.tx.Commit, "cancelled": !c.tx.Commit}
	if books := c.in.Books; books != nil {
		actual["state"], expected["state"] = books.State, "voided"
		if c.tx.Commit {
			actual["postings"], expected["postings"], expected["state"] = books.Entries, c.want.Legs, "posted"
		}
	}
	f.compare(actual, expected, "the transaction's decision")
}

// compareDigests shows an account's row beside its record, or else its record beside that of another region.
func (all regionDigests) compareDigests(f *Finding, home string) {
	local := all[f.Region][f.Account]
	if local != nil && local.Want != "" {
		f.compare(asJSON(local.Row), asJSON(local.Want), "the account's postings")
		return
	}
	record := func(d *accountDigest) any {
		if d == nil {
			return nil
		}
		return map[string]any{"valid": d.trusted(), "opening_checksum": d.Opening, "state_checksum": d.Settled, "postings_checksum": d.Posted}
	}
	if from := all.source(f, home); from != "" {
		f.compare(record(local), record(all[from][f.Account]), "region "+from)
	}
}

func asJSON(s string) any {
	switch {
	case s == "":
		return nil
	case json.Valid([]byte(s)):
		return json.RawMessage(s)
	}
	return s
}

// counters names a ledger account's four counters.
func counters(c [4]int64, currency string) map[string]any {
	return map[string]any{"currency": currency, "debits_pending": c[0], "debits_posted": c[1], "credits_pending": c[2], "credits_posted": c[3]}
}
