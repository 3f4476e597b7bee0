package settlement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// ConfirmUnknown completes a commit that the owner has rebuilt from the surviving participants. It confirms the branches that only
// the failed region's record has, unless their participant has an apply. manual lists the branches that no repeat can confirm.
//
// No other record has these branches, so each has one address, whose barrier runs it once.
func (s *Settler) ConfirmUnknown(ctx context.Context, original *txn.State) (manual []error, _ error) {
	reply, err := s.Do(ctx, engine.Request{Gid: original.Gid, Want: engine.WantAccepted})
	if err != nil {
		return nil, fmt.Errorf("read it at its owner: %w", err)
	}
	owner := &reply.State
	if original.Mode != txn.ModeTCC || !owner.Phase.Commit() || len(owner.Branches) == 0 || !isRebuilt(owner) {
		return nil, nil
	}
	for i := range original.Branches {
		b := &original.Branches[i]
		known := slices.ContainsFunc(owner.Branches, func(other txn.Branch) bool { return other.ID == b.ID })
		if known || b.Message || b.Confirm == "" || b.Two.Status == txn.OpDone || strings.HasSuffix(b.Confirm, txn.SettlePath) {
			continue
		}
		if err := s.confirmUnknown(ctx, original, b); errors.Is(err, ErrManual) {
			manual = append(manual, fmt.Errorf("branch %s %w", b.ID, err))
		} else if err != nil {
			return manual, err
		}
	}
	return manual, nil
}

func (s *Settler) confirmUnknown(ctx context.Context, original *txn.State, b *txn.Branch) error {
	knowsTry := b.Try != ""
	if part, path := s.Table.Split(b.Confirm); part != nil && part.Can != nil {
		switch {
		case part.Can.Apply && protocol.Sibling(path, protocol.OpConfirm, protocol.OpApply) != "":
			return nil
		case part.Movable():
			return fmt.Errorf("%w: its participant has no apply, and may have released the hold with its slot", ErrManual)
		case part.Can.Tries:
			knowsTry = knowsTry || protocol.Sibling(b.Confirm, protocol.OpConfirm, protocol.OpTry) != ""
		}
	}
	// A barrier runs a confirm even without its try. The failed region's commit proves that the try succeeded, but an operator's does not.
	if !original.Phase.Commit() {
		if !knowsTry {
			return fmt.Errorf("%w: its try may not have run, and has no known address", ErrManual)
		}
		if err := s.finish(ctx, original, b, posting.Held); errors.Is(err, posting.ErrRefused) {
			return fmt.Errorf("%w: %w", ErrManual, err)
		} else if err != nil {
			return err
		}
	}
	return s.finish(ctx, original, b, posting.Posted)
}
