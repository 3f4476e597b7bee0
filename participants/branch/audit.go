package branch

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file serves the state that drift detection compares between regions, and the repairs of the SDK's own tables.

// digester is a Movable whose Check lists only local faults, and that summarizes its accounts separately.
type digester interface {
	Digests(ctx context.Context, db *sql.DB, sinceMillis int64) (any, error)
	Details(ctx context.Context, db *sql.DB, account, transfer string, sinceMillis int64) (any, error)
}

func (p *Participant) mountAudit(mux *http.ServeMux) {
	mux.HandleFunc("GET "+protocol.Audit, func(w http.ResponseWriter, r *http.Request) {
		out, err := p.audit(r.Context(), r.URL.Query())
		p.answer(w, "audit", out, err)
	})
	mux.HandleFunc("POST "+protocol.Repair, func(w http.ResponseWriter, r *http.Request) {
		p.answer(w, "repair", map[string]bool{"repaired": true}, p.repair(w, r))
	})
}

func (p *Participant) audit(ctx context.Context, q url.Values) (any, error) {
	if p.invariants != nil && q.Has("invariants") {
		return p.readInvariants(ctx)
	}
	since, err := strconv.ParseInt(q.Get("since"), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("%w: since: %w", barrier.ErrInvalid, err)
	}
	books, hasDigests := p.movable.(digester)
	if hasDigests && (q.Has("account") || q.Has("transfer")) {
		return books.Details(ctx, p.barrier.DB(), q.Get("account"), q.Get("transfer"), since)
	}
	var out struct {
		barrier.Audit
		Blocks     []barrier.Block `json:"blocks,omitempty"`
		Untracked  []OpenHold      `json:"untracked,omitempty"`
		Ledger     any             `json:"ledger,omitempty"`
		Invariants bool            `json:"invariants,omitempty"`

		DamagedReleases []barrier.SlotEpoch `json:"damaged_releases,omitempty"`
		Faults          []rowdiff.Fault     `json:"faults,omitempty"`
		LostReleases    map[int]int64       `json:"lost_releases,omitempty"`
		// HistoryRows says how much a whole audit has read that does not belong to an account.
		HistoryRows int64 `json:"history_rows,omitempty"`
		// HistoryTables means that the participant serves history.Tables.
		HistoryTables bool `json:"history_tables,omitempty"`
	}
	out.Invariants = p.invariants != nil
	if out.Audit, err = p.auditBarrier(ctx, time.UnixMilli(since), q.Get("changed_since")); err != nil {
		return nil, err
	}
	if out.DamagedReleases, out.Faults, err = p.faults(ctx, q.Get("changed_since") == ""); err != nil {
		return nil, err
	}
	if keeper := p.historyKeeper(); keeper != nil {
		out.HistoryTables = keeper.HasHistoryTables()
		slots := make([]int, barrier.SlotCount)
		for slot := range slots {
			slots[slot] = slot
		}
		if out.LostReleases, err = keeper.LostReleases(ctx, slots); err != nil {
			return nil, err
		}
		if q.Get("changed_since") == "" {
			if out.HistoryRows, err = keeper.HistoryRows(ctx); err != nil {
				return nil, err
			}
		}
	}
	if out.Blocks, err = p.barrier.Blocks(ctx); err != nil {
		return nil, err
	}
	if out.Untracked, err = p.untrackedHolds(ctx); err == nil && hasDigests {
		out.Ledger, err = books.Digests(ctx, p.barrier.DB(), since)
	}
	return out, err
}

// faults checks the tables that belong to no account. Only a whole audit reads those that grow with history.
// Older scanners need the list of damaged releases.
func (p *Participant) faults(ctx context.Context, whole bool) (damaged []barrier.SlotEpoch, all []rowdiff.Fault, err error) {
	if whole && p.allReplicated() {
		if damaged, all, err = p.barrier.ReleaseFaults(ctx); err != nil {
			return nil, nil, err
		}
	}
	if keeper := p.historyKeeper(); whole && keeper != nil {
		own, err := keeper.Faults(ctx)
		if err != nil {
			return nil, nil, err
		}
		all = append(all, own...)
	}
	markers, err := sqlformat.Faults(ctx, p.barrier.DB())
	return damaged, append(all, markers...), err
}

// checkNotLost fails if a release was made here at a requested epoch, and its row is gone. After the answer that there was no release,
// a coordinator would adopt an older one, with the holds of that time.
func (p *Participant) checkNotLost(ctx context.Context, slot int, requested func(epoch int64) bool) error {
	keeper := p.historyKeeper()
	if keeper == nil {
		return nil
	}
	lost, err := keeper.LostReleases(ctx, []int{slot})
	epoch, isLost := lost[slot]
	if err != nil || !isLost || !requested(epoch) {
		return err
	}
	fences, err := p.barrier.Fences(ctx)
	isBack := func(f barrier.FenceState) bool { return f.Slot == slot && !f.Replica && f.HomeEpoch > epoch }
	if err == nil && !slices.ContainsFunc(fences, isBack) {
		return fmt.Errorf("%w: slot %d was released here at epoch %d, but its row in lockstep_released is lost; restore the row, or fail over the region that now owns the slot", barrier.ErrRefused, slot, epoch)
	}
	return err
}

func (p *Participant) auditBarrier(ctx context.Context, since time.Time, changedSince string) (barrier.Audit, error) {
	if changedSince == "" {
		return p.barrier.Audit(ctx, since)
	}
	millis, err := strconv.ParseInt(changedSince, 10, 64)
	if err != nil {
		return barrier.Audit{}, fmt.Errorf("%w: changed_since: %w", barrier.ErrInvalid, err)
	}
	return p.barrier.AuditNewest(ctx, since, time.UnixMilli(millis))
}

func (p *Participant) untrackedHolds(ctx context.Context) (untracked []OpenHold, err error) {
	books, ok := p.movable.(Restorable)
	if !ok {
		return nil, nil
	}
	for after, before := "", time.Now().UnixMilli()+1; ; {
		page, err := books.OpenHolds(ctx, barrier.Reading(p.barrier.DB()), before, after, holdsMax)
		if err != nil {
			return nil, err
		}
		for _, hold := range page {
			tracked, err := p.barrier.TracksHold(ctx, hold.BranchKey, hold.Account)
			if err != nil {
				return nil, err
			}
			if after = hold.ID; !tracked && hold.Account != "" {
				untracked = append(untracked, hold)
			}
		}
		if len(page) < holdsMax || len(untracked) >= holdsMax {
			return untracked, nil
		}
	}
}

func (p *Participant) repair(w http.ResponseWriter, r *http.Request) error {
	var in struct {
		Do, Account, Cause string
		barrier.BranchKey
		Was, Want barrier.FenceState
		Slots     []int
	}
	if err := readJSON(w, r, &in); err != nil {
		return err
	}
	switch in.Do {
	case "fence":
		return p.barrier.RepairFence(r.Context(), in.Was, in.Want)
	case sqlformat.RepairAction:
		return sqlformat.Restore(r.Context(), p.barrier.DB())
	case "reset":
		return p.barrier.ResetFences(r.Context(), in.Slots)
	case "isolate": // An older release would store the marker, but stop only debits.
		if _, ok := p.movable.(damageAware); !ok || in.Gid != "" || !history.IsDamageBlock(in.Cause) {
			return fmt.Errorf("%w: only a replicated account can be isolated, with the cause of a damaged one and no branch", barrier.ErrInvalid)
		}
		fallthrough
	case "block":
		if err := barrier.CheckID("account", in.Account, 255); err != nil {
			return err
		}
		at := barrier.SlotEpoch{Slot: barrier.SlotOf(in.Account), Epoch: math.MaxInt64} // A block is valid in every epoch.
		return p.barrier.Fenced(r.Context(), []barrier.SlotEpoch{at}, nil, func(ctx context.Context, tx *sql.Tx) error {
			return p.barrier.Block(ctx, tx, barrier.Block{Slot: at.Slot, Account: in.Account, BranchKey: in.BranchKey, Cause: in.Cause})
		})
	case "unblock":
		return p.fenced(r, nil, func(ctx context.Context, tx *sql.Tx) error { return p.barrier.Unblock(ctx, tx, in.Account) })
	case "track":
		return p.fenced(r, nil, func(ctx context.Context, tx *sql.Tx) error {
			return p.barrier.TrackHold(ctx, tx, in.BranchKey, in.Account)
		})
	}
	return fmt.Errorf("%w: do: %q is not fence, format, reset, block, isolate, unblock or track", barrier.ErrInvalid, in.Do)
}
