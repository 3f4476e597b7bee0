package barrier_test

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestVoidingABranchRemovesOnlyItsBlock(t *testing.T) {
	onEach(t, func(t *testing.T, d barrier.Dialect) {
		b := freshPlace(t, d).open(t, barrier.Options{}).b
		void := barrier.BranchKey{Gid: "g", Branch: "01"}
		err := b.Fenced(t.Context(), nil, nil, func(ctx context.Context, tx *sql.Tx) error {
			return errors.Join(
				b.Block(ctx, tx, barrier.Block{Account: "ann", BranchKey: void}),
				b.Block(ctx, tx, barrier.Block{Account: "bob", BranchKey: barrier.BranchKey{Gid: "g", Branch: "02"}}),
				b.Block(ctx, tx, barrier.Block{Account: "eve", BranchKey: barrier.BranchKey{Gid: "h", Branch: "01"}}))
		})
		if err := errors.Join(err, b.UnblockVoid(t.Context(), void)); err != nil {
			t.Fatal(err)
		}
		blocks, err := b.Blocks(t.Context())
		var blocked []string
		for _, block := range blocks {
			blocked = append(blocked, block.Account)
		}
		if slices.Sort(blocked); err != nil || !slices.Equal(blocked, []string{"bob", "eve"}) {
			t.Errorf("the blocked accounts are %v: %v", blocked, err)
		}
	})
}
