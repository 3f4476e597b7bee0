package journal

import (
	"database/sql"
	"errors"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// A failback ends every chain of a batch with a seal. Each doubtful position costs several statements in one SQL transaction.
func TestAPositionAtASealIsNotDoubtful(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		const sealed, otherHash = 1, 2
		ctx, j := t.Context(), open(t, url)
		for _, n := range []int{sealed, otherHash} {
			_, err := j.Cut(ctx, n, slot.Seal{Epoch: 101, Forced: true})
			seal := record.Event{Slot: n, Kind: record.KindSeal, Epoch: 201, Head: record.Head{Seq: 1}}
			succeed(t, errors.Join(err, j.AppendEvents(ctx, []record.Event{seal}), j.SetPublished(ctx, []Mark{{Origin: 1, Slot: n, Head: seal.Head}}),
				j.SetApplied(ctx, map[[2]int]uint64{{1, n}: 1})))
		}
		db := j.covered[0]
		succeed(t, db.inTx(ctx, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, db.d.bind("UPDATE lockstep_published SET chain = ? WHERE slot = ?"), slices.Repeat([]byte{7}, 32), otherHash)
			succeed(t, err)
			applied, appliedErr := doubtfulPositions(ctx, tx, "lockstep_applied", false)
			published, publishedErr := doubtfulPositions(ctx, tx, "lockstep_published", true)
			if len(applied) != 0 || !slices.Equal(published, [][2]int{{1, otherHash}}) {
				t.Errorf("doubtful: applied %v, published %v", applied, published)
			}
			return errors.Join(appliedErr, publishedErr)
		}))
	})
}
