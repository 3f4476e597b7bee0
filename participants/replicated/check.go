package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// summary is one account in the answer to GET /lockstep/check. The reconciler compares summaries across regions.
type summary struct {
	// Unrecorded means that the record is missing or damaged. Opening and Settled are then unknown.
	Unrecorded bool `json:"unrecorded,omitempty"`
	// OpenOnUse means that a region opens the account only when its first posting arrives.
	OpenOnUse bool `json:"open_on_use,omitempty"`
	// Opening and Settled are digests of those states. Posted identifies the undamaged posted entries.
	Opening int64 `json:"opening,string"`
	Settled int64 `json:"settled,string"`
	Posted  int64 `json:"posted,string"`
	// EntriesDiffer means that the undamaged entries are not the ones that the record includes.
	EntriesDiffer bool `json:"entries_differ,omitempty"`
	// Damaged lists ended entries that fail their checksum. The scan of open holds covers pending ones.
	Damaged []barrier.BranchKey `json:"damaged,omitempty"`
	// Row and Want are set if the author's row differs from the record. Row is "" if it is missing.
	Row  string `json:"row,omitempty"`
	Want string `json:"want,omitempty"`

	pending int64
}

const maxDamagedListed = 20

// Check implements branch.Inspectable. It summarizes, from one snapshot, every account that any table mentions.
func (s *store) Check(ctx context.Context, _ *sql.DB) (_ json.RawMessage, err error) {
	tx, err := s.dialect.BeginRead(ctx, s.barrier.DB())
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	rows, err := selectIDs(ctx, tx, s.listQuery)
	if err != nil {
		return nil, fmt.Errorf("run Table.ListQuery: %w", err)
	}
	records, err := selectIDs(ctx, tx, s.dialect.Q("SELECT id FROM lockstep_account WHERE participant = ?"), s.name)
	if err != nil {
		return nil, err
	}
	accounts := map[string]*summary{}
	for _, id := range append(rows, records...) {
		accounts[id] = &summary{}
	}
	err = s.eachEntry(ctx, tx, "", nil, func(e entry) {
		if accounts[e.Account] == nil {
			accounts[e.Account] = &summary{}
		}
		accounts[e.Account].add(e)
	})
	if err != nil {
		return nil, err
	}
	for id, sum := range accounts {
		if err := s.compare(ctx, tx, id, sum); err != nil {
			return nil, err
		}
	}
	return json.Marshal(map[string]any{"accounts": accounts})
}

func (sum *summary) add(e entry) {
	switch {
	case e.damaged:
		if e.State != pending && len(sum.Damaged) < maxDamagedListed {
			sum.Damaged = append(sum.Damaged, e.key())
		}
	case e.State == posted:
		sum.Posted += e.fingerprint()
	case e.State == pending:
		sum.pending += e.fingerprint()
	}
}

// compare completes a summary of an account's entries with its record and row.
func (s *store) compare(ctx context.Context, tx *sql.Tx, id string, sum *summary) error {
	r, err := s.readRecord(ctx, tx, id)
	if sum.Unrecorded = unusable(err); sum.Unrecorded {
		return nil
	}
	if err != nil {
		return err
	}
	sum.OpenOnUse = s.initial != ""
	sum.Opening, sum.Settled = digest(r.Opening), digest(r.Settled)
	sum.EntriesDiffer = sum.Posted != r.Posted || sum.pending != r.Pending
	row, err := s.readRow(ctx, tx, id)
	if row != r.Current {
		sum.Row, sum.Want = row, r.Current
	}
	return err
}
