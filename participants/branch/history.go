package branch

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// historyKeeper is the part of package replicated that moves slots without their history.
type historyKeeper interface {
	// KeepsHistory reports whether the tables for ServeHistory and ReleaseLive can be used.
	KeepsHistory() bool
	HasHistoryTables() bool
	ServeHistory(ctx context.Context, action string, request io.Reader) (any, error)
	ReleaseLive(ctx context.Context, homes []barrier.Home) error
	HomesLive(ctx context.Context, homes []barrier.Home) error
	Faults(ctx context.Context) ([]rowdiff.Fault, error)
	HistoryRows(ctx context.Context) (int64, error)
	LostReleases(ctx context.Context, slots []int) (map[int]int64, error)
	ResetHomes(ctx context.Context, homes []storecheck.Home) error
}

// releaseGuard is the part of package replicated that keeps a slot from moving while an account's adoption is incomplete.
type releaseGuard interface {
	RequireAdopted(ctx context.Context, tx *sql.Tx, slots []int) error
}

// historyKeeper returns nil if any branch is not the keeper's own, because only barrier rows remember that branch's calls.
func (p *Participant) historyKeeper() historyKeeper {
	keeper, ok := p.movable.(historyKeeper)
	if !ok || !keeper.KeepsHistory() || !p.allReplicated() {
		return nil
	}
	return keeper
}

// allReplicated reports whether the participant has branches, and package replicated serves all of them.
func (p *Participant) allReplicated() bool {
	for _, o := range p.branches {
		if o.branch == "" {
			return false
		}
	}
	return len(p.branches) > 0
}

func (p *Participant) homes(ctx context.Context, homes []barrier.Home) error {
	if keeper, ok := p.movable.(historyKeeper); ok {
		return keeper.HomesLive(ctx, homes)
	}
	return p.barrier.Homes(ctx, homes, p.take(ctx))
}

func (p *Participant) serveHistory(w http.ResponseWriter, r *http.Request) {
	keeper := p.historyKeeper()
	if keeper == nil {
		p.answer(w, "history", nil, fmt.Errorf("%w: this participant does not compact its history; run lockstep participant probe", barrier.ErrInvalid))
		return
	}
	out, err := keeper.ServeHistory(r.Context(), r.URL.Query().Get("do"), http.MaxBytesReader(w, r.Body, snapshotBytesMax))
	p.answer(w, "history", out, err)
}
