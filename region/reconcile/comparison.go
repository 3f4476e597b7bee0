package reconcile

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
)

// journalRecord leaves out a row's bodies. It returns nil for a missing row.
func journalRecord(row *engine.Row) any {
	if row == nil {
		return nil
	}
	digest := func(v any) string { return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, v))) }
	return map[string]any{
		"slot": row.Slot, "mode": row.Mode, "phase": row.Phase.String(), "begun_at": row.BegunAt, "decided_at": row.DecidedAt, "finished_at": row.FinishedAt,
		"decision_event": row.Decision.Seq, "decision_epoch": row.DecisionEpoch, "decision_chain_checksum": digest(row.Decision),
		"finish_event": row.Finish.Seq, "finish_epoch": row.FinishEpoch, "finish_chain_checksum": digest(row.Finish),
		"closed_checksum": digest(row.Closed), "progress_checksum": digest(row.Progress),
	}
}

// compareDigests shows an account's row beside its record, or else its record beside that of another region.
// It keeps the differences that the participant has named.
func (all regionDigests) compareDigests(f *Finding, home string) {
	named, local := f.Differences, all[f.Region][f.Account]
	record := func(d *accountDigest) any {
		if d == nil {
			return nil
		}
		return map[string]any{"valid": d.trusted(), "opening_checksum": d.Opening, "state_checksum": d.Settled, "postings_checksum": d.Posted}
	}
	if local != nil && local.Want != "" {
		findings.SetComparison(f, "row", asJSON(local.Row), asJSON(local.Want), "the account's postings")
	} else if from := all.source(f, home); from != "" {
		findings.SetComparison(f, "lockstep_account", record(local), record(all[from][f.Account]), "region "+from)
	}
	if len(named) > 0 {
		findings.SetDifferences(f, named...)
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
