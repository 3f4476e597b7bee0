package branch

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file serves the state that drift detection compares between regions, and the repairs of the SDK's own tables.

// digester is a Movable whose Check lists only local faults, and that summarizes its accounts separately.
type digester interface {
	Digests(ctx context.Context, db *sql.DB, sinceMillis int64) (any, error)
	Details(ctx context.Context, db *sql.DB, account, transfer string, sinceMillis int64) (any, error)
}

func (p *Participant) mountAudit(mux *http.ServeMux) {
	mux.HandleFunc("GET /lockstep/audit", func(w http.ResponseWriter, r *http.Request) {
		out, err := p.audit(r.Context(), r.URL.Query())
		p.answer(w, "audit", out, err)
	})
	mux.HandleFunc("POST /lockstep/repair", func(w http.ResponseWriter, r *http.Request) {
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
	}
	out.Invariants = p.invariants != nil
	if out.Audit, err = p.auditBarrier(ctx, time.UnixMilli(since), q.Get("changed_since")); err != nil {
		return nil, err
	}
	if p.allReplicated() && q.Get("changed_since") == "" {
		if out.DamagedReleases, err = p.barrier.DamagedReleases(ctx); err != nil {
			return nil, err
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
	case "reset":
		return p.barrier.ResetFences(r.Context(), in.Slots)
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
	return fmt.Errorf("%w: do: %q is not fence, reset, block, unblock or track", barrier.ErrInvalid, in.Do)
}
