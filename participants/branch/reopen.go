package branch

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

const reopenPath = protocol.Reopen

// Reopener is a Movable that keeps its own record of cancelled branches.
// `lockstep region divergence post` needs it to post a branch that this region cancelled and another region committed.
type Reopener interface {
	// Reopen deletes the record of a cancelled branch, if there is one. It must not change any balance.
	Reopen(ctx context.Context, tx *sql.Tx, k barrier.BranchKey) error
}

func (p *Participant) serveReopen(w http.ResponseWriter, r *http.Request) {
	var in struct {
		barrier.BranchKey
		Epoch int64 `json:"epoch"`
	}
	err := readJSON(w, r, &in)
	if err == nil {
		err = errors.Join(barrier.CheckID("gid", in.Gid, 128), barrier.CheckID("branch", in.Branch, 128))
	}
	if err == nil {
		err = p.barrier.Reopen(r.Context(), in.BranchKey, in.Epoch, func(ctx context.Context, tx *sql.Tx) error {
			return p.forgetCancel(ctx, tx, in.BranchKey)
		})
	}
	p.answer(w, "reopen", struct{}{}, err)
}

func (p *Participant) forgetCancel(ctx context.Context, tx *sql.Tx, k barrier.BranchKey) error {
	switch accounts := p.movable.(type) {
	case Reopener:
		return accounts.Reopen(ctx, tx, k)
	case Restorable:
		ended, err := accounts.EndedAs(ctx, tx, k)
		if err == nil && ended != "" {
			err = fmt.Errorf("%w: this participant has recorded the %s and does not implement branch.Reopener", barrier.ErrRefused, ended)
		}
		return err
	}
	return nil
}
