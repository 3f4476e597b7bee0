package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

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

const (
	maxDamagedListed = 20
	accountsPerRead  = 500
)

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
	for page := range slices.Chunk(slices.Sorted(maps.Keys(accounts)), accountsPerRead) {
		if err := s.compare(ctx, tx, page, accounts); err != nil {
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

// compare completes the summaries of some accounts' entries with their records and rows.
func (s *store) compare(ctx context.Context, tx *sql.Tx, ids []string, sums map[string]*summary) error {
	records, err := s.readRecords(ctx, tx, ids, "")
	if err != nil {
		return err
	}
	recorded := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return unusable(records[id].err) })
	rows, err := s.table.readAll(ctx, tx, nil, recorded)
	if err != nil {
		return err
	}
	if err := s.resolveFrom(ctx, tx, records, rows); err != nil {
		return err
	}
	for _, id := range ids {
		r, sum := records[id], sums[id]
		if r.refers() { // The state is lost. The record still proves which postings a region must have to supply it.
			sum.Posted = r.Posted
		}
		if sum.Unrecorded = unusable(r.err); sum.Unrecorded {
			continue
		}
		if r.err != nil {
			return fmt.Errorf("the record of account %q: %w", id, r.err)
		}
		for _, state := range []*string{&r.Opening, &r.Settled, &r.Current} {
			if *state == rows[id] || *state == s.initial { // These two were encoded by this program.
				continue
			}
			if err := s.table.normalize(state); err != nil {
				return fmt.Errorf("the record of account %q: %w", id, err)
			}
		}
		sum.OpenOnUse = s.initial != ""
		sum.Opening, sum.Settled = digest(r.Opening), digest(r.Settled)
		sum.EntriesDiffer = sum.Posted != r.Posted || sum.pending != r.Pending
		if rows[id] != r.Current {
			sum.Row, sum.Want = rows[id], r.Current
		}
	}
	return nil
}
