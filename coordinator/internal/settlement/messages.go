package settlement

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// DeliverUnknownMessages delivers those messages of a failed region's commit that its owner does not have.
// The owner delivers the others, sets them aside or lets an operator discard them, so the hand-back does not wait for their receivers.
func (s *Settler) DeliverUnknownMessages(ctx context.Context, original *txn.State) error {
	reply, err := s.Do(ctx, engine.Request{Gid: original.Gid, Want: engine.WantAccepted})
	if err != nil {
		return fmt.Errorf("read it at its owner: %w", err)
	}
	return s.DeliverMessages(ctx, withoutMessagesOf(&reply.State, original))
}

// withoutMessagesOf returns a copy of a record without the messages that its owner has committed too.
func withoutMessagesOf(owner, original *txn.State) *txn.State {
	rest := *original
	rest.Branches = slices.DeleteFunc(slices.Clone(original.Branches), func(b txn.Branch) bool {
		isSame := func(own txn.Branch) bool { return own.Message && own.ID == b.ID && bytes.Equal(own.Payload, b.Payload) }
		return b.Message && owner.Phase.Commit() && slices.ContainsFunc(owner.Branches, isSame)
	})
	return &rest
}
