package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/lifecycle"
	"github.com/lockstep-tx/lockstep/participants/internal/projection"
)

// Adoption is the progress of AdoptRows. It includes the work of the interrupted calls that it continues.
type Adoption struct {
	// Rows counts the rows that were listed. Adopted counts those that were not open yet and now are.
	Rows, Adopted int
	// Failed counts the rows that could not be opened here. FirstFailure is the cause for the first.
	Failed       int
	FirstFailure string
	// Undelivered counts the openings that another region has yet to receive, and Refused those that their home has refused.
	// Both are set after the last row.
	Undelivered, Refused int
}

// adoptionState is stored with each page. While it is unfinished, drift scans expect rows without records.
type adoptionState struct {
	Adoption
	At rowCursor
}

// AdoptRows opens every row of the author's table that is not open yet, with the row's present state, and replicates the openings.
// Call it in one region, after all other writers of the table have stopped. It commits page by page and then calls progress,
// which may be nil. After an interruption, call it again to continue.
//
// It then waits for as long as a coordinator delivers openings from this process. It returns barrier.ErrRefused if an account's
// home has another state. Undelivered openings are no error: they stay queued.
// Under --survive region, unconfirmed openings are branch.ErrUnconfirmed.
func (a *Accounts[S]) AdoptRows(ctx context.Context, progress func(Adoption)) (Adoption, error) {
	s := a.store
	if progress == nil {
		progress = func(Adoption) {}
	}
	state, err := s.beginAdoption(ctx)
	if err != nil {
		return Adoption{}, fmt.Errorf("begin to adopt rows: %w", err)
	}
	for !state.At.Done {
		var next adoptionState
		err := s.inOpeningTx(ctx, func(ctx context.Context, tx *sql.Tx) error {
			next = state
			return s.adoptPage(ctx, tx, &next)
		})
		if err != nil {
			return state.Adoption, fmt.Errorf("adopt the rows after the first %d: %w", state.Rows, err)
		}
		state = next
		progress(state.Adoption)
	}
	err = s.definitions.Drain(ctx, s.barrier.DB(), func(undelivered, refused int) {
		state.Undelivered = undelivered
		state.Refused = refused
		progress(state.Adoption)
	})
	if state.Failed > 0 {
		err = errors.Join(err, fmt.Errorf("%d rows were not adopted; the first: %s", state.Failed, state.FirstFailure))
	}
	return state.Adoption, err
}

// Undelivered returns the first accounts whose openings another region has yet to receive.
// isPolled reports whether a coordinator has recently asked this process for openings.
func (a *Accounts[S]) Undelivered(ctx context.Context, limit int) (ids []string, isPolled bool, err error) {
	ids, err = a.store.definitions.Queued(ctx, a.store.barrier.DB(), limit)
	return ids, a.store.definitions.IsPolled(), err
}

// beginAdoption returns the state of an interrupted adoption, or a new one.
func (s *store) beginAdoption(ctx context.Context) (adoptionState, error) {
	if s.initial != "" {
		return adoptionState{}, fmt.Errorf("%w: under Table.OpenOnUse every account starts from the zero state", barrier.ErrInvalid)
	}
	if available, err := s.definitions.Available(ctx, s.barrier.DB()); err != nil {
		return adoptionState{}, err
	} else if !available {
		return adoptionState{}, errors.New("the table lockstep_definition is not available; run the migration and grant access to it")
	}
	state, err := s.readAdoption(ctx, s.barrier.DB())
	if err != nil || state == nil || state.At.Done {
		return adoptionState{}, err
	}
	return *state, nil
}

// readAdoption returns nil if AdoptRows has never run in this database.
func (s *store) readAdoption(ctx context.Context, q querier) (*adoptionState, error) {
	stored, err := s.definitions.Get(ctx, q, lifecycle.NoAccount)
	var state *adoptionState
	if err == nil && stored.Body != "" {
		state, err = decode[*adoptionState](stored.Body)
	}
	if err != nil {
		return nil, fmt.Errorf("read the progress of the adoption: %w", err)
	}
	return state, nil
}

// adoptPage opens the next page of rows, queues their openings, and stores the advanced state.
func (s *store) adoptPage(ctx context.Context, tx *sql.Tx, state *adoptionState) error {
	ids, err := s.nextRows(ctx, tx, &state.At)
	if err != nil {
		return err
	}
	state.Rows += len(ids)
	if ids, err = s.withoutRecord(ctx, tx, ids); err != nil {
		return err
	}
	rows, err := s.table.readAll(ctx, tx, nil, ids)
	if err != nil {
		return err
	}
	openings := map[string]string{}
	for _, id := range ids {
		if err := barrier.CheckID("account", id, maxAccountBytes); err != nil {
			state.fail(err)
		} else if rows[id] == "" {
			state.fail(fmt.Errorf("account %q is in Table.ListQuery, but its row was not found", id))
		} else if opening, err := s.table.opening(id, rows[id]); err != nil {
			state.fail(err)
		} else {
			openings[id] = opening
		}
	}
	failures, err := s.openRows(ctx, tx, openings, rows, nil)
	if err != nil {
		return err
	}
	var opened []lifecycle.Definition
	for _, id := range slices.Sorted(maps.Keys(openings)) {
		if failures[id] != nil {
			state.fail(failures[id])
			continue
		}
		opened = append(opened, lifecycle.Definition{Account: id, Revision: 1, Body: openings[id]})
	}
	state.Adopted += len(opened)
	if err := s.definitions.PutAll(ctx, tx, opened, true); err != nil {
		return err
	}
	body, err := encode(state)
	if err != nil {
		return fmt.Errorf("encode the progress of the adoption: %w", err)
	}
	return s.definitions.Put(ctx, tx, lifecycle.Definition{Account: lifecycle.NoAccount, Body: body}, false)
}

func (a *Adoption) fail(cause error) {
	if a.Failed == 0 {
		a.FirstFailure = cause.Error()
	}
	a.Failed++
}

func (s *store) markAdoptingByTransactions(ctx context.Context, tx *sql.Tx, adopter projection.Adopter, sums map[string]*summary) error {
	unopened := slices.DeleteFunc(slices.Collect(maps.Values(sums)), func(sum *summary) bool { return !sum.Unopened })
	if len(unopened) == 0 {
		return nil
	}
	id := adopter.AdoptionAccount()
	records, err := s.readRecords(ctx, tx, []string{id}, "")
	if err == nil {
		err = s.resolve(ctx, tx, records)
	}
	isAdopted := false
	if err == nil && records[id].err == nil {
		isAdopted, err = adopter.IsAdopted([]byte(records[id].Settled))
	}
	if err != nil {
		return fmt.Errorf("read whether the rows are adopted: %w", err)
	}
	for _, sum := range unopened {
		sum.Adopting = !isAdopted
	}
	return nil
}

// markAdopting marks the accounts that AdoptRows has yet to open here, or whose openings are still queued after it.
func (s *store) markAdopting(ctx context.Context, tx *sql.Tx, sums map[string]*summary) error {
	if adopter, ok := s.projection.(projection.Adopter); ok {
		return s.markAdoptingByTransactions(ctx, tx, adopter, sums)
	}
	state, err := s.readAdoption(ctx, tx)
	if err != nil || state == nil {
		return err
	}
	for _, sum := range sums {
		sum.Adopting = sum.Unopened && !state.At.Done
	}
	definitions, err := s.definitions.Many(ctx, tx, slices.Sorted(maps.Keys(sums)))
	if err != nil {
		return fmt.Errorf("read the definitions of %d accounts: %w", len(sums), err)
	}
	for _, d := range definitions {
		if sum := sums[d.Account]; sum != nil {
			sum.Adopting = d.Pending && !d.Damaged && !sum.Unrecorded
		}
	}
	return nil
}
