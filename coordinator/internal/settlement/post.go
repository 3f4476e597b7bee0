package settlement

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func (s *Settler) runner() posting.Runner { return posting.Runner{HTTP: s.HTTP, Invoker: s.Invoker} }

func (s *Settler) deployment() posting.Deployment {
	return posting.Deployment{Table: s.Table, Owners: s.Owners, Regions: s.Regions}
}

// post makes the missing postings, stops at the first failure, and verifies all of them.
func (s *Settler) post(ctx context.Context, postings []Posting, purpose posting.Purpose) error {
	records, evidence := split(postings)
	return s.explain(ctx, s.runner().Post(ctx, records, evidence, purpose))
}

// explain lists a branch that may or may not be posted, and marks an error that only an operator can end.
func (s *Settler) explain(ctx context.Context, err error) error {
	stop, ok := errors.AsType[*posting.Stop](err)
	if !ok {
		return err
	}
	if stop.Reason.NeedsOperator() {
		err = fmt.Errorf("%w: %w", ErrManual, err)
	}
	if s.List != nil && stop.Reason.IsDoubt() {
		err = errors.Join(err, s.List(ctx, stop))
	}
	return err
}

// PostEverywhere posts the replicated branches of a commit in some regions, and reads them back.
// Each is posted on its own: a region may be down, and a debit may need a credit of the same transaction.
func (s *Settler) PostEverywhere(ctx context.Context, state *txn.State, regions []string) error {
	var records []posting.Record
	for i := range state.Branches {
		b := &state.Branches[i]
		part, _ := s.Table.Split(b.Confirm)
		if part == nil && !b.Message && strings.HasPrefix(b.Confirm, registry.Scheme) {
			return fmt.Errorf("a participant of %q is not registered; next: lockstep participant list", string(state.Gid))
		}
		for _, region := range regions {
			if r, ok := posting.Replica(s.Table, state, b, slot.Of(string(state.Gid)), region); ok {
				if part.Can.Tries {
					r.Endpoint = part.DatabaseOf(r.AccountSlot).Endpoints[region]
				}
				records = append(records, r)
			}
		}
	}
	failures := make([]error, len(records))
	var all sync.WaitGroup
	for i := range records {
		all.Go(func() { failures[i] = s.explain(ctx, s.runner().Run(ctx, records[i:i+1], posting.Repair)) })
	}
	all.Wait()
	if err := cmp.Or(failures...); err != nil {
		return fmt.Errorf("%q is decided and not posted: %w", string(state.Gid), err)
	}
	return nil
}

// DeliverMessages delivers the messages of a committed transaction, possibly for a second time.
func (s *Settler) DeliverMessages(ctx context.Context, state *txn.State) error {
	for i := range state.Branches {
		if b := &state.Branches[i]; b.Confirm != "" && (b.Message || state.Mode == txn.ModeMsg) {
			if err := s.finish(ctx, state, b, posting.Posted); err != nil {
				return fmt.Errorf("deliver the message of %w", err)
			}
		}
	}
	return nil
}

// finish sends one operation to the branch's own address.
func (s *Settler) finish(ctx context.Context, state *txn.State, b *txn.Branch, goal posting.Goal) error {
	return s.runner().Send(ctx, posting.Routed(state, b, goal, s.Owners[slot.Of(string(state.Gid))].Epoch), posting.Finish)
}
