package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// walletService is the wallets on one database or on several.
type walletService interface {
	handler() http.Handler
	// withBarriers runs work for each database's barrier, and returns when ctx has ended or all work is done.
	withBarriers(ctx context.Context, work func(*barrier.Barrier))
	Close() error
}

func openWalletService(ctx context.Context, addresses []string, schema string, log *slog.Logger) (walletService, error) {
	if len(addresses) == 1 {
		return openWallets(ctx, addresses[0], schema, log)
	}
	return openShardedWallets(ctx, addresses, schema, log)
}

func (w *wallets) withBarriers(_ context.Context, work func(*barrier.Barrier)) { work(w.barrier) }

// shardedWallets spreads the wallets over several databases. Each has a complete ledger with its own house accounts.
type shardedWallets struct{ *branch.Shards[walletShard] }

type walletShard struct {
	*wallets
	routes http.Handler
}

func openShardedWallets(ctx context.Context, addresses []string, schema string, log *slog.Logger) (shardedWallets, error) {
	shards, err := branch.OpenShards(ctx, branch.ShardOptions[walletShard]{
		Databases: addresses, Account: ledger.Slots{}.AccountOf,
		Barrier: barrier.Options{Schema: schema, GidTime: gidTime}, Options: branch.Options{Log: log},
		Setup: func(ctx context.Context, p *branch.Participant) (walletShard, error) {
			if err := ledger.Migrate(ctx, p.Barrier().DB(), p.Barrier().Dialect(), ledger.Options{}); err != nil {
				return walletShard{}, err
			}
			w, err := newWallets(p, log)
			if err != nil {
				return walletShard{}, err
			}
			return walletShard{w, w.handler()}, nil
		},
	})
	return shardedWallets{shards}, err
}

func (s shardedWallets) withBarriers(ctx context.Context, work func(*barrier.Barrier)) {
	withShards(ctx, s.Shards, func(w walletShard) { work(w.barrier) })
}

// withShards runs work for each database once it is available, and waits for all of it.
func withShards[T any](ctx context.Context, s *branch.Shards[T], work func(T)) {
	var all sync.WaitGroup
	for i := range s.Count() {
		all.Go(func() {
			for {
				if w, unavailable := s.At(i); unavailable == nil {
					work(w)
					return
				}
				if !delay.Wait(ctx, time.Second) {
					return
				}
			}
		})
	}
	all.Wait()
}

func (s shardedWallets) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", s.Handler())
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /databases", s.ServeDatabases)
	mux.HandleFunc("POST /accounts", s.serveAccount)
	mux.HandleFunc("POST /accounts/state", s.serveAccount)
	mux.HandleFunc("GET /state", s.serveTotals(func(state ledger.WalletsState) any { return state }))
	mux.HandleFunc("GET /balances", s.serveTotals(func(state ledger.WalletsState) any {
		balances := map[string]int64{}
		for _, a := range state.Accounts {
			balances[a.ID] = a.Total()
		}
		return map[string]any{"balances": balances}
	}))
	return mux
}

// serveAccount passes a request to the database of the account in its body.
func (s shardedWallets) serveAccount(rw http.ResponseWriter, r *http.Request) {
	var in struct {
		ID string `json:"id"`
	}
	body, err := io.ReadAll(http.MaxBytesReader(rw, r.Body, 1<<20))
	if err == nil {
		err = json.Unmarshal(body, &in)
	}
	if err != nil {
		http.Error(rw, "body: "+err.Error(), http.StatusBadRequest)
		return
	}
	w, err := s.For(in.ID)
	if err != nil {
		http.Error(rw, err.Error(), branch.Status(err))
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	w.routes.ServeHTTP(rw, r)
}

func (s shardedWallets) serveTotals(present func(ledger.WalletsState) any) http.HandlerFunc {
	return func(rw http.ResponseWriter, r *http.Request) {
		state, err := s.state(r.Context())
		if err != nil {
			http.Error(rw, err.Error(), branch.Status(err))
			return
		}
		rw.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(rw).Encode(present(state)) // fails only if the caller has disconnected
	}
}

// state adds up all databases, which it reads one after another. It fails if one is unavailable.
func (s shardedWallets) state(ctx context.Context) (ledger.WalletsState, error) {
	total := ledger.WalletsState{Balance: map[string]int64{}, Frozen: map[string]int64{}, Passage: map[string]int64{}}
	add := func(sums, more map[string]int64) {
		for currency, amount := range more {
			sums[currency] += amount
		}
	}
	accounts := map[string]ledger.Balance{}
	for i := range s.Count() {
		w, err := s.At(i)
		if err != nil {
			return total, err
		}
		part, err := w.book.State(ctx, w.barrier.DB())
		if err != nil {
			return total, err
		}
		add(total.Balance, part.Balance)
		add(total.Frozen, part.Frozen)
		add(total.Passage, part.Passage)
		total.Open, total.Faults = total.Open+part.Open, append(total.Faults, part.Faults...)
		for _, a := range part.Accounts {
			house := accounts[a.ID]
			a.DebitsPosted, a.CreditsPosted = a.DebitsPosted+house.DebitsPosted, a.CreditsPosted+house.CreditsPosted
			a.DebitsPending, a.CreditsPending = a.DebitsPending+house.DebitsPending, a.CreditsPending+house.CreditsPending
			a.BufferedDebits, a.BufferedCredits = a.BufferedDebits+house.BufferedDebits, a.BufferedCredits+house.BufferedCredits
			accounts[a.ID] = a
		}
	}
	for _, id := range slices.Sorted(maps.Keys(accounts)) {
		total.Accounts = append(total.Accounts, accounts[id])
	}
	return total, nil
}
