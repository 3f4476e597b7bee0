package place

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

func TestAnOwnerGetsNoRecordThatItMayHaveForgotten(t *testing.T) {
	arb, _ := arbitertest.Start(t)
	for name, c := range map[string]struct {
		theirs, here                             txn.Phase
		decision                                 uint64
		isTrimmed, isRecent, isSent, isCancelled bool
	}{
		"undecided, and perhaps committed": {theirs: txn.PhasePrepared, isTrimmed: true, isRecent: true},
		"never decided":                    {theirs: txn.PhasePrepared, isSent: true},
		"a forgotten commit":               {theirs: txn.PhaseCommitting, decision: 6, isTrimmed: true},
		"a commit on old disks":            {theirs: txn.PhaseCommitting, decision: 5},
		"a lost commit":                    {theirs: txn.PhaseCommitting, decision: 6, isSent: true},
		"a lost commit after trimming":     {theirs: txn.PhaseCommitting, decision: 6, isTrimmed: true, isRecent: true, isSent: true},
		"a commit without its branches":    {theirs: txn.PhaseCommitting, here: txn.PhaseCommitted},
		"a contradiction":                  {theirs: txn.PhaseCommitting, here: txn.PhaseAborted, isSent: true, isCancelled: true},
		"an abort without its branches":    {theirs: txn.PhasePrepared, here: txn.PhaseAborted, isCancelled: true},
	} {
		_, row, err := arb.Roster(t.Context())
		if err == nil {
			row.Value = fmt.Appendf(nil, `{"phase":"on","regions":{"east":{"trimmed":%t}}}`, c.isTrimmed)
			_, err = arb.Put(t.Context(), row.Table, row.Row)
		}
		if err != nil {
			t.Fatal(err)
		}
		var isSent, isCancelled bool
		p := &Place{diverged: map[txn.Gid]Diverged{}, cfg: Config{Self: "east", Arbiter: arb, OutcomesLast: time.Hour, Log: slog.New(slog.DiscardHandler),
			Topology: &topology.File{Regions: map[string]topology.Region{"west": {Grpc: []string{"unused"}}}},
			Forward: forwards(func(req engine.Request) (engine.Reply, error) {
				isSent = isSent || req.Event != nil
				return engine.Reply{State: txn.State{Phase: c.here}, Trimmed: c.here.Finished()}, nil
			}),
			Decided: func(context.Context, int, txn.Gid) (*record.Tx, error) { return nil, nil },
			Post:    func(context.Context, *record.Tx) error { t.Errorf("%s: posted again", name); return nil },
			Cancel:  func(context.Context, engine.Move, *record.Tx) error { isCancelled = true; return nil },
		}}
		p.lost.Store(&[slot.Count]*slot.Seal{{Epoch: 101, Seq: 5, Forced: true}})
		owner := slot.Owner{Region: "west", Epoch: 202, Status: slot.Active, Strict: true, Lost: 101, Risk: slot.Risk{Complete: true}}
		tx := &record.Tx{State: txn.State{Gid: "g", Phase: c.theirs, Branches: []txn.Branch{{ID: "1"}}}, Decision: record.Head{Seq: c.decision}, DecisionEpoch: 101}
		if c.isRecent {
			tx.State.BegunAt = time.Now().UnixMilli()
		}
		if err := p.Returned(t.Context(), engine.Move{Owner: owner}, tx); err != nil || isSent != c.isSent || isCancelled != c.isCancelled {
			t.Errorf("%s: sent %t, cancelled %t, %v", name, isSent, isCancelled, err)
		}
	}
}

func TestAHandBackDoesNotAwaitAnUndecidedTransaction(t *testing.T) {
	for _, mode := range []txn.Mode{txn.ModeSaga, txn.ModeWorkflow, txn.ModeMsg} {
		state, requests := txn.State{Gid: "g", Mode: mode, Phase: txn.PhasePrepared, Opt: txn.Options{Durability: txn.Global}}, 0
		p := &Place{index: 1, diverged: map[txn.Gid]Diverged{}, cfg: Config{Self: "east", Log: slog.New(slog.DiscardHandler),
			Topology: &topology.File{Regions: map[string]topology.Region{"west": {Grpc: []string{"unused"}}}},
			Forward: forwards(func(req engine.Request) (engine.Reply, error) {
				if requests++; req.Event != nil {
					return engine.Reply{}, engine.ErrUnavailable
				}
				return engine.Reply{State: state}, nil
			}),
			Decided: func(context.Context, int, txn.Gid) (*record.Tx, error) { return nil, nil },
		}}
		owner := slot.Owner{Region: "west", Epoch: 202, Status: slot.Active, Strict: true, Lost: 101, Risk: slot.Risk{Complete: true}}
		if err := p.Returned(t.Context(), engine.Move{Owner: owner}, &record.Tx{State: state}); err != nil || requests != 1 {
			t.Errorf("%s: %d requests to the owner, %v", mode, requests, err)
		}
	}
}
