package replicated

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// summary is one account in the answer of /lockstep/check. The reconciler compares summaries across regions.
type summary struct {
	// Unrecorded means that the record is missing or damaged. Opening and Settled are then unknown.
	Unrecorded bool `json:"unrecorded,omitempty"`
	// Unopened means that the account has only the author's row. Adopting means that AdoptRows has yet to open it in some region.
	Unopened bool `json:"unopened,omitempty"`
	Adopting bool `json:"adopting,omitempty"`
	// OpenOnUse means that a region opens the account only when its first posting arrives.
	OpenOnUse bool `json:"open_on_use,omitempty"`
	// Opening and Settled are digests of those states. Posted identifies the undamaged and the folded postings.
	Opening int64 `json:"opening,string"`
	Settled int64 `json:"settled,string"`
	Posted  int64 `json:"posted,string"`
	// EntriesDiffer means that the undamaged entries are not the ones that the record includes.
	EntriesDiffer bool `json:"entries_differ,omitempty"`
	// CheckpointDiffers means that lockstep_checkpoint disagrees with the record. Closed is the record's.
	CheckpointDiffers bool `json:"checkpoint_differs,omitempty"`
	Closed            bool `json:"closed,omitempty"`
	// Postings and Folds are the record's. Type identifies the fields of this program's state.
	Postings int64  `json:"postings,omitempty"`
	Folds    int64  `json:"folds,omitempty"`
	Type     uint32 `json:"type,omitempty"`
	// Damaged lists ended entries that fail their checksum. The scan of open holds covers pending ones.
	Damaged []barrier.BranchKey `json:"damaged,omitempty"`
	// Row and Want are set if the author's row differs from the record. Row is "" if it is missing.
	Row  string `json:"row,omitempty"`
	Want string `json:"want,omitempty"`
	// Waiting replaces them for a row that the database has rejected.
	Waiting bool `json:"waiting,omitempty"`
	// Differences has the wrong fields, by the kind of damage. It is empty for an intact account.
	Differences map[string][]rowdiff.Difference `json:"differences,omitempty"`

	pending int64
	// postings counts the undamaged posted entries.
	postings   int64
	hasEntries bool
}

const (
	maxDamagedListed = 20
	// maxShownBytes shortens Row and Want, so that a page of altered documents fits into an answer.
	maxShownBytes = 12 << 10
	// maxAnswerBytes is the most that a reconciler reads. minSummaryBytes is the usual size of a summary without its id.
	maxAnswerBytes  = 64 << 20
	minSummaryBytes = 76
)

// Check implements branch.Inspectable, for reconcilers that cannot ask for pages. It summarizes every account that any table mentions.
func (s *store) Check(ctx context.Context, _ *sql.DB) (json.RawMessage, error) {
	out := []byte(`{"accounts":{`)
	for cursor := ""; ; {
		page, err := s.listAll(ctx, cursor)
		if err != nil {
			return nil, err
		}
		if max(len(out), page.Total*minSummaryBytes) > maxAnswerBytes {
			return nil, errors.New("the accounts do not fit into one answer; upgrade the coordinators and the CLI, which then read them in pages")
		}
		sums, err := s.summarize(ctx, page.IDs, false)
		if err != nil {
			return nil, err
		}
		for _, sum := range sums { // Those reconcilers ignore these fields, and need the room.
			sum.Postings, sum.Folds, sum.Type = 0, 0, 0
		}
		object, err := json.Marshal(sums)
		if err != nil {
			return nil, fmt.Errorf("encode %d summaries: %w", len(sums), err)
		}
		if len(sums) > 0 {
			out = append(append(out, object[1:len(object)-1]...), ',')
		}
		if page.Next == "" {
			return append(bytes.TrimSuffix(out, []byte(",")), "}}"...), nil
		}
		cursor = page.Next
	}
}

// Summarize serves package branch.
func (s *store) Summarize(ctx context.Context, ids []string, shallow bool) (any, error) {
	if len(ids) > accountsPerPage {
		return nil, fmt.Errorf("%w: %d accounts; at most %d are answered", barrier.ErrInvalid, len(ids), accountsPerPage)
	}
	sums, err := s.summarize(ctx, ids, shallow)
	return map[string]any{"accounts": sums}, err
}

// summarize reads accounts from one snapshot, and leaves out those that no table mentions. With shallow it trusts an intact
// record's sums instead of reading the entries, so that the cost does not depend on an account's history.
func (s *store) summarize(ctx context.Context, ids []string, shallow bool) (_ map[string]*summary, err error) {
	tx, err := s.dialect.BeginRead(ctx, s.barrier.DB())
	if err != nil {
		return nil, fmt.Errorf("begin to read %d accounts: %w", len(ids), err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	sums := make(map[string]*summary, len(ids))
	for _, id := range ids {
		sums[id] = &summary{}
	}
	ids = slices.Sorted(maps.Keys(sums))
	records, err := s.readRecords(ctx, tx, ids, "")
	if err != nil {
		return nil, err
	}
	summed := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return shallow && records[id].err == nil })
	err = bulk.Select(ctx, tx, s.entryTable, s.selectEntries()+"AND account "+bulk.Keys, []any{s.name}, summed, scanEntries(func(e entry) {
		if sum := sums[e.Account]; sum != nil { // MySQL also matches an altered id with trailing spaces.
			sum.add(e)
		}
	}))
	if err != nil {
		return nil, fmt.Errorf("read the entries of %d accounts: %w", len(summed), err)
	}
	checkpoints, err := s.readCheckpoints(ctx, tx, summed)
	if err != nil {
		return nil, err
	}
	for _, id := range summed {
		sums[id].addFolded(records[id], checkpoints[id])
	}
	if err := s.compare(ctx, tx, ids, records, sums, shallow); err != nil {
		return nil, err
	}
	unopened := slices.DeleteFunc(ids, func(id string) bool { return sums[id].hasEntries || !errors.Is(records[id].err, errNotOpen) })
	hasRow, err := s.haveRows(ctx, tx, unopened)
	if err != nil {
		return nil, err
	}
	for _, id := range unopened {
		sums[id].Unopened = true
		if !hasRow[id] {
			delete(sums, id)
		}
	}
	return sums, s.markAdopting(ctx, tx, sums)
}

func (sum *summary) add(e entry) {
	sum.hasEntries = true
	switch {
	case e.damaged:
		if e.State != pending && len(sum.Damaged) < maxDamagedListed {
			sum.Damaged = append(sum.Damaged, e.key())
			sum.differs(inEntry, rowdiff.Of(fmt.Sprintf("lockstep_entry.checksum (%s/%s)", e.Gid, e.Branch), e.badChecksum, e.checksum()))
		}
	case e.State == posted:
		sum.Posted += e.fingerprint()
		sum.postings++
	case e.State == pending:
		sum.pending += e.fingerprint()
	}
}

func (sum *summary) addFolded(stored storedRecord, c checkpoint) {
	sum.hasEntries = sum.hasEntries || c != checkpoint{}
	if stored.err == nil {
		if sum.CheckpointDiffers = c != stored.checkpoint(); sum.CheckpointDiffers {
			sum.differs(inCheckpoint, rowdiff.Values("lockstep_checkpoint", c.columns(), stored.checkpoint().columns())...)
		}
		c = stored.checkpoint()
	}
	sum.Posted += c.folded
}

// compare completes the summaries of some accounts' entries with their records and rows.
func (s *store) compare(ctx context.Context, tx *sql.Tx, ids []string, records map[string]storedRecord, sums map[string]*summary, shallow bool) error {
	stateType := uint32(digest(mustEncode(s.fields))) | 1
	recorded := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return unusable(records[id].err) })
	rows, err := s.table.readAll(ctx, tx, nil, recorded)
	if err != nil {
		return err
	}
	if err := s.resolveFrom(ctx, tx, records, rows); err != nil {
		return err
	}
	explained := 0
	readListings := sync.OnceValues(func() (map[string]listing, error) { return s.listings(ctx, tx, recorded) })
	for _, id := range ids {
		r, sum := records[id], sums[id]
		if r.refers() { // The state is lost. The record still proves which postings a region must have to supply it.
			sum.Posted = r.Posted
		}
		if sum.Unrecorded = unusable(r.err); sum.Unrecorded {
			sum.differs(inRecord, r.differences()...)
			continue
		}
		if r.err != nil {
			return fmt.Errorf("the record of account %q: %w", id, r.err)
		}
		if rows[id], err = s.table.complete(nil, id, rows[id], r.Current); err != nil {
			return err
		}
		for _, state := range []*string{&r.Opening, &r.Settled, &r.Current} {
			if *state == rows[id] || *state == s.initial { // These two were encoded by this program.
				continue
			}
			if err := s.table.normalize(state); err != nil {
				return fmt.Errorf("the record of account %q: %w", id, err)
			}
		}
		sum.Closed = r.Closed
		sum.Postings = r.Postings
		sum.Folds = r.Folds
		sum.Type = stateType
		sum.OpenOnUse = s.initial != ""
		sum.Opening, sum.Settled = digest(r.Opening), digest(r.Settled)
		if shallow {
			sum.Posted = r.Posted
		} else {
			sum.EntriesDiffer = sum.Posted != r.Posted || sum.pending != r.Pending
			sum.explainEntries(r.record)
		}
		if rows[id] == r.Current || s.isDeleted(r.record, rows[id]) {
			continue
		}
		listings, err := readListings()
		if err != nil {
			return err
		}
		if sum.Waiting = listings[id].waits; !sum.Waiting {
			sum.Row = rows[id][:min(len(rows[id]), maxShownBytes)]
			sum.Want = r.Current[:min(len(r.Current), maxShownBytes)]
			if explained++; explained > maxExplained { // The scanner compares Row and Want instead.
				continue
			}
			found, err := s.explainRow(ctx, tx, id, rows[id], r.Current)
			if err != nil {
				return fmt.Errorf("the row of account %q: %w", id, err)
			}
			sum.differs(inRow, found...)
		}
	}
	return nil
}
