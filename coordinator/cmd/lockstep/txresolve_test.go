package main

import (
	"bytes"
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// steppingEngine applies requests to transactions in memory.
type steppingEngine struct {
	admin.Engine
	mu     sync.Mutex
	states map[txn.Gid]txn.State
}

func (e *steppingEngine) Do(_ context.Context, req engine.Request) (engine.Reply, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s, _, err := txn.Step(e.states[req.Gid], req.Event)
	e.states[req.Gid] = s
	return engine.Reply{State: s}, err
}

func TestResolveTakesManyTransactionsAndHasADryRun(t *testing.T) {
	t.Parallel()
	eng := &steppingEngine{states: map[txn.Gid]txn.State{"aborted": {Gid: "aborted", Mode: txn.ModeTCC, Phase: txn.PhaseAborted}}}
	for _, gid := range []txn.Gid{"a", "b,c"} {
		eng.states[gid] = txn.State{Gid: gid, Mode: txn.ModeTCC, Phase: txn.PhasePrepared, InDoubt: true}
	}
	srv := httptest.NewServer((&admin.Server{Engine: eng, Log: slog.New(slog.DiscardHandler)}).Handler())
	t.Cleanup(srv.Close)
	for _, step := range []struct {
		args string
		exit int
		want []string
	}{
		{"a b,c --abort --dry-run", exitOK, []string{"a: in-doubt; would abort", "b,c: in-doubt; would abort"}},
		{"aborted unknown a --commit --dry-run", exitFailure, []string{"a: in-doubt; would commit", "2 of 3 transactions failed"}},
		{"a aborted b,c --commit", exitFailure, []string{"a: committed", "b,c: committed", "1 of 3 transactions failed"}},
		{"a b,c --commit -o json", exitOK, []string{`"gid":"a"`, `"gid":"b,c"`}},
	} {
		var out bytes.Buffer
		code := run(t.Context(), strings.Fields("tx resolve "+step.args+" --reason T-1 --admin-addr "+srv.Listener.Addr().String()), &out, &out, noEnv)
		for _, want := range step.want {
			if code != step.exit || !strings.Contains(out.String(), want) {
				t.Errorf("%s: exit %d, want %d and %q in:\n%s", step.args, code, step.exit, want, &out)
			}
		}
	}
}
