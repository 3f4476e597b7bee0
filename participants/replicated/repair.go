package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/format"
)

// exported is a verified record that another region may repair itself from.
type exported struct {
	Version int    `json:"version"`
	Account string `json:"account"`
	Home    bool   `json:"home"`
	Record  record `json:"record"`
	// Fields are those of the source's state type.
	Fields fields `json:"fields,omitempty"`
	// PayloadFields is the result of account.payloadFields.
	PayloadFields map[string]int `json:"payload_fields,omitempty"`
}

// Mend implements branch.Inspectable. Every action is safe to repeat:
//   - "row" rewrites the author's row and the checkpoint from the record.
//   - "export" returns the record.
//   - "import" rebuilds the record and the row from another region's export.
//   - "plan" gives a replica's posted entry the plan or payload of its transaction's record.
//   - "remove" takes a posting out of a replica.
func (s *store) Mend(ctx context.Context, tx *sql.Tx, raw json.RawMessage) (json.RawMessage, error) {
	var order struct {
		Do      string   `json:"do"`
		Account string   `json:"account"`
		Source  exported `json:"source"`
		barrier.BranchKey
		Path    string `json:"path"`
		Payload []byte `json:"payload"`
	}
	if err := json.Unmarshal(raw, &order); err != nil {
		return nil, fmt.Errorf("%w: repair request: %w", barrier.ErrInvalid, err)
	}
	var out any
	var err error
	switch order.Do {
	case "row":
		out, err = s.rewrite(ctx, tx, order.Account, func(*account) error { return nil })
	case "export":
		out, err = s.export(ctx, tx, order.Account)
	case "import":
		out, err = s.importRecord(ctx, tx, order.Account, order.Source)
	case "plan":
		out, err = s.replacePosted(ctx, tx, order.BranchKey, order.Path, order.Payload)
	case "remove":
		out, err = s.removePosted(ctx, tx, order.BranchKey, order.Account)
	default:
		err = fmt.Errorf("%w: replicated accounts do not support the repair %q", barrier.ErrRefused, order.Do)
	}
	if unusable(err) || errors.Is(err, errUnknownField) {
		err = fmt.Errorf("%w: %w", barrier.ErrRefused, err)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

// rewrite runs change, sets the row to the record's state, and reports the row before and after, or why it waits.
func (s *store) rewrite(ctx context.Context, tx *sql.Tx, id string, change func(*account) error) (map[string]any, error) {
	var before, after string
	var written *account
	err := s.update(ctx, tx, id, func(a *account) error {
		before, written = a.storedRow, a
		if err := change(a); err != nil {
			return err
		}
		a.row, after = a.Current, a.Current
		a.noteOverwrite(before)
		a.needsExactRow = s.waiting == nil
		stored, err := s.readCheckpoints(ctx, tx, []string{id})
		if err != nil || stored[id] == a.checkpoint() {
			return err
		}
		return s.writeCheckpoints(ctx, tx, map[string]checkpoint{id: a.checkpoint()})
	})
	if err != nil {
		return nil, err
	}
	switch rejection := written.rejected[id]; {
	case rejection != nil:
		return map[string]any{"account": id, "before": before, "waiting": rejection.Error()}, nil
	case s.isDeleted(written.record, before):
		return map[string]any{"account": id, "before": "", "after": ""}, nil
	}
	return map[string]any{"account": id, "before": before, "after": after}, s.verifyRow(ctx, tx, id, after)
}

func (s *store) export(ctx context.Context, tx *sql.Tx, id string) (exported, error) {
	r, err := s.lockRecord(ctx, tx, id)
	if err != nil {
		return exported{}, err
	}
	if err := s.detached(tx, id, r).verifyEntries(ctx, posted); err != nil {
		return exported{}, err
	}
	counts, err := s.detached(tx, id, r).payloadFields(ctx)
	if err != nil {
		return exported{}, err
	}
	home, err := s.isHome(ctx, tx, id)
	return exported{format.Replicated.Version, id, home, r, s.fields, counts}, err
}

// importRecord repairs a replica from its home. It accepts a replica as the source only to replace an unusable record,
// and only if both regions have the same postings.
func (s *store) importRecord(ctx context.Context, tx *sql.Tx, id string, source exported) (map[string]any, error) {
	from := source.Record
	if source.Account != id {
		return nil, fmt.Errorf("%w: the source is account %q, not %q", barrier.ErrInvalid, source.Account, id)
	}
	if err := s.requireKnownFields(id, from.Opening, from.Settled); err != nil {
		return nil, err
	}
	if err := errors.Join(format.Replicated.Check("repair source", source.Version), s.table.normalize(&from.Opening, &from.Settled)); err != nil {
		return nil, fmt.Errorf("%w: %w", barrier.ErrInvalid, err)
	}
	home, err := s.isHome(ctx, tx, id)
	if err != nil {
		return nil, err
	}
	authoritative := source.Home && !home
	_, err = s.lockRecord(ctx, tx, id)
	replaced := unusable(err)
	if err != nil && !replaced {
		return nil, err
	}
	if replaced {
		if restored, err := s.restoreReferred(ctx, tx, id, from.Settled); err != nil {
			return nil, err
		} else if restored {
			return s.rewrite(ctx, tx, id, func(*account) error { return nil })
		}
	}
	if !replaced && !authoritative {
		return nil, fmt.Errorf("%w: the record of account %q is intact, and only its home may overwrite it", barrier.ErrRefused, id)
	}
	if err := s.ensureRecord(ctx, tx, id, from); err != nil {
		return nil, err
	}
	return s.rewrite(ctx, tx, id, func(a *account) error {
		if err := a.requireFieldsIn(source.Fields); err != nil {
			return err
		}
		if !replaced { // Deleting the record is how an operator chooses the other region's state.
			if err := a.requirePayloadFieldsIn(ctx, from, source.PayloadFields); err != nil {
				return err
			}
		}
		gap, err := a.gap(ctx, posted)
		switch {
		case err != nil:
			return err
		case a.Posted-gap == from.Posted:
			a.Posted, a.Postings, a.Unverified = from.Posted, from.Postings, false
			if err := a.markEntries(ctx); err != nil {
				return err
			}
			return a.reset(ctx, from.Opening, from.Settled)
		case authoritative && gap == 0 && a.Folds == 0 && (a.Opening != from.Opening || replaced):
			return a.rebuild(ctx, from.Opening)
		}
		return fmt.Errorf("%w: the regions have different postings for account %q; repeat the repair when replication has caught up", barrier.ErrRefused, id)
	})
}

// ensureRecord rebuilds a missing or damaged record from another region's opening and the local entries.
func (s *store) ensureRecord(ctx context.Context, tx *sql.Tx, id string, source record) error {
	_, cause := s.lockRecord(ctx, tx, id)
	if !unusable(cause) {
		return cause
	}
	var hasRow bool
	if errors.Is(cause, errNotOpen) {
		var err error
		if hasRow, err = s.claimRow(ctx, tx, id, source); err != nil {
			return err
		}
	}
	a := s.detached(tx, id, record{})
	if err := a.rebuild(ctx, source.Opening); err != nil {
		return err
	}
	if err := a.restoreFolded(ctx, source); err != nil {
		return err
	}
	a.noteUnlabelled()
	if errors.Is(cause, errDamaged) {
		// The digest keeps the lost record's term too, so it differs until it is counted again.
		return errors.Join(s.updateRecord(ctx, tx, id, a.record), s.addToDigest(ctx, tx, id, a.record))
	}
	_, err := s.insertRecord(ctx, tx, id, a.record) // A concurrent Open may win; the caller locks and reads the record again.
	if err != nil || !hasRow {
		return err
	}
	return s.update(ctx, tx, id, func(a *account) error { // The row may show postings that are about to be copied.
		defer a.noteOverwrite(a.row)
		a.row = a.Current
		return nil
	})
}

// restoreFolded adds the folded postings to a rebuilt account. Their payloads are gone, so it takes the state of a source that
// has exactly the same postings.
func (a *account) restoreFolded(ctx context.Context, source record) error {
	checkpoints, err := a.store.readCheckpoints(ctx, a.tx, []string{a.id})
	c, folded := checkpoints[a.id]
	if err != nil || !folded {
		return err
	}
	if c.damaged || a.Posted+c.folded != source.Posted {
		return fmt.Errorf("account %q has compacted entries, and other postings than the source; its record %w", a.id, errDamaged)
	}
	a.Posted = source.Posted
	a.Postings = source.Postings
	a.Folded = c.folded
	a.Folds = c.folds
	a.Closed = source.Closed
	return a.reset(ctx, source.Opening, source.Settled)
}

// rebuild recomputes the account from an opening state and the local entries that are not folded.
func (a *account) rebuild(ctx context.Context, opening string) error {
	defer a.noteOverwrite(a.row)
	fresh := newRecord(opening)
	fresh.Revision = a.Revision
	a.record, a.row = fresh, opening
	for _, state := range []string{posted, pending} {
		if err := a.replay(ctx, state, a.countRisk); err != nil {
			return err
		}
	}
	return nil
}

func (a *account) countRisk(e entry) {
	if e.RiskEpoch > a.RiskEpoch {
		a.RiskEpoch, a.RiskUsed = e.RiskEpoch, 0
	}
	if e.RiskEpoch != 0 && e.RiskEpoch == a.RiskEpoch {
		a.RiskUsed += e.Amount
	}
}

// reset replaces the settled state and applies the local holds to it.
func (a *account) reset(ctx context.Context, opening, settled string) error {
	defer a.noteOverwrite(a.row)
	a.Opening, a.Settled, a.Current, a.row = opening, settled, settled, settled
	a.Pending = 0
	if err := a.eraseStates(); err != nil {
		return err
	}
	return a.replay(ctx, pending, func(entry) {})
}

// replay applies and visits the local entries that are in a state.
func (a *account) replay(ctx context.Context, state string, visit func(entry)) error {
	var failed error
	err := a.eachEntry(ctx, state, func(e entry) {
		if failed == nil {
			failed = a.transition(e, absent, state)
			visit(e)
		}
	})
	return errors.Join(err, failed)
}
