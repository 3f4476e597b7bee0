package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

func TestTxEndCompensatesASagaWithAMisspelledStep(t *testing.T) {
	t.Parallel()
	addr, ctx := newFixture(t), t.Context()
	var balance, failures atomic.Int64
	shop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/debit":
			balance.Store(-5)
		case "/refund":
			balance.Store(0)
		default:
			failures.Add(1)
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer shop.Close()
	saga := fmt.Sprintf(`{"gid":"typo","trans_type":"saga","payloads":["{}","{}"],"steps":[
		{"action":"%[1]s/debit","compensate":"%[1]s/refund"},{"action":"%[1]s/cerdit","compensate":"%[1]s/rveoke"}]}`, shop.URL)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr.HTTP+"/api/dtmsvr/submit", strings.NewReader(saga))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	if err := response.Body.Close(); err != nil || response.StatusCode != http.StatusOK {
		t.Fatal(response.Status, err)
	}
	eventually(t, ctx, "the second step fails", func() bool { return failures.Load() > 0 })
	for _, c := range []struct {
		flag, want string
		balance    int64
	}{{"--dry-run", "would abort", -5}, {"--branch=02", "the saga is aborted, but", -5}, {"--unverified", "has ended", 0}, {"--unverified", "has ended", 0}} {
		var out strings.Builder
		run(ctx, []string{"tx", "end", "typo", "--void", c.flag, "--reason", "test", "--admin-addr", addr.Admin}, &out, &out, noEnv)
		if !strings.Contains(out.String(), c.want) || balance.Load() != c.balance {
			t.Fatalf("%+v: the balance is %d after:\n%s", c, balance.Load(), &out)
		}
	}
}

func TestTheClientGetsTheCauseOfARefusal(t *testing.T) {
	t.Parallel()
	addr, mux := newFixture(t), http.NewServeMux()
	mux.HandleFunc("/end", func(http.ResponseWriter, *http.Request) {})
	mux.Handle("/try", branch.Serve(barrier.OpTry, func(context.Context, *barrier.Call, []byte) error {
		return fmt.Errorf("%w: %w", barrier.ErrRefused, barrier.Cause("no_funds"))
	}, nil))
	shop := httptest.NewServer(mux)
	defer shop.Close()
	conn, err := client.Dial(addr.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	tx := client.Tx{Gid: "short", Branches: []client.Branch{{ID: "1", Try: shop.URL + "/try", Confirm: shop.URL + "/end", Cancel: shop.URL + "/end"}}}
	first, firstErr := conn.Execute(t.Context(), tx, client.Finished)
	repeat, repeatErr := conn.Execute(t.Context(), tx, client.Finished)
	if err := errors.Join(firstErr, repeatErr, conn.Close()); err != nil || first.AbortCause() != "no_funds" || repeat.AbortCause() != "no_funds" {
		t.Errorf("%v, and then %v; error: %v", first, repeat, err)
	}
}
