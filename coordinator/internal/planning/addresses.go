package planning

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file keeps branches with wrong addresses from being stored.

// checkAddresses returns an invalidError if a repeat would fail too.
func (s *submission) checkAddresses(ctx context.Context, table *registry.Table) error {
	if table == nil {
		return nil
	}
	rules := urlRules{table: table, mode: s.spec.Mode, clientTries: s.clientTries, onlyPlanned: s.SkipCommitChecks, allowNoTry: s.AllowNoTry,
		isStrict: s.Owners()[s.slot()].Strict}
	for i := range s.spec.Branches {
		b := &s.spec.Branches[i]
		if err := rules.check(b); err != nil {
			return invalidError{fmt.Errorf("branch %q: %w", string(b.ID), err)}
		}
		if s.spec.Mode == txn.ModeTCC && s.RequireRoute != nil {
			if err := s.RequireRoute(table, s.req.Gid, b); err != nil {
				return fmt.Errorf("branch %q: %w", string(b.ID), err)
			}
		}
		if s.spec.Mode != txn.ModeTCC || !s.checksCommits(table) || b.Try != "" { // An alias refuses the coordinator's try.
			continue
		}
		if s.clientTries || !b.Message { // Once stored, the branch would need a confirm or a cancel that can never be sent.
			if err := requireRegistered(table, b); err != nil {
				return err
			}
		}
		err := s.checkAlias(ctx, table, b)
		if _, isAlias := errors.AsType[aliasError](err); isAlias {
			return invalidError{fmt.Errorf("branch %q: %w", string(b.ID), err)}
		} else if err != nil {
			s.Log.Debug("could not identify the participant of a new branch", "gid", s.req.Gid, "err", err)
		}
	}
	return nil
}

// refuseUnlessStored answers a request with a wrong address. An older coordinator may have accepted it, and its repeat must then get the outcome.
func (s *submission) refuseUnlessStored(ctx context.Context, cause error) (engine.Reply, error) {
	owners := s.Owners()
	stored, err := s.next(ctx, read(s.req))
	_, isInvalid := errors.AsType[invalidError](cause)
	_, isSubmit := s.req.Event.(txn.Submit)
	switch {
	case err != nil:
		return engine.Reply{}, err
	case isSubmit && stored.State.Phase != txn.PhaseNone:
		return s.next(ctx, s.req)
	case s.isRepeat(&stored.State):
		return s.next(ctx, s.until(0, s.spec))
	case !isInvalid:
		return engine.Reply{}, unplannedError{cause}
	case !s.clientTries && owners[s.slot()].MayLackCommits() && len(s.branches) == 0: // Planned branches were always checked.
		return engine.Reply{}, unplannedError{fmt.Errorf("%w. A failed region of an older release may have accepted this request, so it is not refused before that region has recovered", cause)}
	}
	return engine.Reply{}, s.refusal(cause)
}
