package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonbody"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

type walletCmd struct {
	Listen     string        `help:"Address to listen on. An address off loopback requires --tls-cert." default:"127.0.0.1:0"`
	DB         []string      `help:"Database of this region's wallets: postgres://USER:PASSWORD@HOST:PORT/NAME, mysql://…, or sqlite:FILE. Repeat it to spread the wallets over several databases, always in the same order." name:"db" sep:"none" required:""`
	DBFile     dbFileFlag    `embed:""`
	Schema     string        `help:"Schema of the barrier tables. Defaults to dtm_barrier. Each region on one MySQL or MariaDB server needs its own, or their epochs conflict." name:"barrier-schema" placeholder:"NAME"`
	Clean      []string      `help:"Admin URLs of all coordinators of this region. With them, old barrier rows are deleted once an hour." placeholder:"URL"`
	PortFile   string        `help:"Write the listening port to this file once it is served." type:"path"`
	DrainLimit time.Duration `help:"How long to wait for calls in progress after SIGTERM." default:"10s"`

	Listener listenerFlags    `embed:""`
	Upstream coordinatorFlags `embed:""`
}

// Validate requires authentication off loopback.
func (c *walletCmd) Validate() error {
	return errors.Join(c.Listener.validate(c.Listen), c.Upstream.validate("", c.Clean))
}

// wallets is one region's wallets: branches wallet/pay and wallet/receive, which can be applied to copies and moved.
type wallets struct {
	barrier *barrier.Barrier
	kit     *branch.Participant
	book    ledger.Wallets
	log     *slog.Logger
}

func openWallets(ctx context.Context, address, schema string, log *slog.Logger) (*wallets, error) {
	if err := checkFormats(ctx, schema, address); err != nil {
		return nil, err
	}
	b, _, err := database(ctx, address, barrier.Options{Schema: schema}, func(ctx context.Context, db *sql.DB, d sqldb.Dialect) error {
		return ledger.Migrate(ctx, db, d.Dialect, ledger.Options{})
	})
	if err != nil {
		return nil, err
	}
	w, err := newWallets(branch.New(b, branch.Options{Log: log}), log)
	if err != nil {
		return nil, errors.Join(err, b.DB().Close())
	}
	return w, nil
}

// newWallets registers the branches on a participant whose database is migrated.
func newWallets(p *branch.Participant, log *slog.Logger) (*wallets, error) {
	book, err := ledger.New(p.Barrier().Dialect(), ledger.Options{})
	if err != nil {
		return nil, err
	}
	w := &wallets{barrier: p.Barrier(), kit: p, book: ledger.Wallets{Ledger: book}, log: log}
	for name, d := range map[string]ledger.Direction{"wallet/pay": ledger.Pay, "wallet/receive": ledger.Receive} {
		branch.HandleTCC(w.kit, name, branch.TCC[money.Transfer]{
			Try: branch.Op[money.Transfer](w.book.Try(d)), Confirm: branch.Op[money.Transfer](w.book.Confirm(d)),
			Cancel: branch.Op[money.Transfer](w.book.Cancel(d)), Apply: branch.Op[money.Transfer](w.book.Apply(d)),
			Effect: func(t money.Transfer) ([]branch.Held, error) {
				t, err := t.Normal()
				return []branch.Held{{Account: t.Account, Amount: t.Minor, Currency: t.Currency, Debit: d == ledger.Pay}}, err
			},
		})
	}
	w.kit.Move(ledger.Slots{Ledger: book})
	return w, nil
}

// Close ends the calls under way and closes the database.
func (w *wallets) Close() error {
	w.kit.Close()
	return w.barrier.DB().Close()
}

// Run serves until ctx ends.
func (c *walletCmd) Run(ctx context.Context, log *slog.Logger) (err error) {
	if err := errors.Join(c.Listener.load(log), c.Upstream.load(log)); err != nil {
		return err
	}
	w, err := openWalletService(ctx, c.DB, c.Schema, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	defer runInBackground(ctx, func(ctx context.Context) {
		w.withBarriers(ctx, func(b *barrier.Barrier) { cleanBarriers(ctx, &c.Upstream, c.Clean, log, b) })
	})()
	l, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	srv, done := c.Listener.start(l, w.handler())
	if c.PortFile != "" {
		if err := writeFile(c.PortFile, strconv.Itoa(l.Addr().(*net.TCPAddr).Port)+"\n"); err != nil {
			return errors.Join(err, srv.Close())
		}
	}
	log.Info("wallets are served", "addr", l.Addr())
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		sctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.DrainLimit)
		defer cancel()
		return srv.Shutdown(sctx)
	}
}

func (w *wallets) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", w.kit.Handler())
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("POST /accounts", func(rw http.ResponseWriter, r *http.Request) {
		var in struct {
			ID       string `json:"id"`
			Currency string `json:"currency"`
			Balance  int64  `json:"balance"`
			// GlobalOnly refuses debits of transactions that are not of durability global.
			GlobalOnly bool `json:"global_only"`
		}
		err := jsonbody.NewDecoder(http.MaxBytesReader(rw, r.Body, 1<<20)).Decode(&in)
		if err != nil {
			err = fmt.Errorf("%w: body: %w", barrier.ErrInvalid, err)
		} else if in.Currency == "" {
			in.Currency = money.DefaultCurrency
		}
		if err == nil {
			err = w.book.OpenWalletIn(r.Context(), w.barrier.DB(), ledger.Account{ID: in.ID, Currency: in.Currency, GlobalOnly: in.GlobalOnly}, in.Balance)
		}
		if err != nil {
			http.Error(rw, err.Error(), branch.Status(err))
		}
	})
	mux.HandleFunc("POST /accounts/state", w.serveState)
	// What lockstep-participants check --state-url asks.
	mux.HandleFunc("GET /balances", func(rw http.ResponseWriter, r *http.Request) {
		if err := storecheck.UnlessUnconfirmed(w.barrier.CheckStore(r.Context())); err != nil {
			http.Error(rw, err.Error(), http.StatusServiceUnavailable)
			return
		}
		s, err := w.book.State(r.Context(), w.barrier.DB())
		if err != nil {
			http.Error(rw, err.Error(), http.StatusInternalServerError)
			return
		}
		balances := map[string]int64{}
		for _, a := range s.Accounts {
			balances[a.ID] = a.Total()
		}
		rw.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(rw).Encode(map[string]any{"balances": balances}) // the caller has left, then
	})
	mux.HandleFunc("GET /state", func(rw http.ResponseWriter, r *http.Request) {
		if err := storecheck.UnlessUnconfirmed(w.barrier.CheckStore(r.Context())); err != nil {
			http.Error(rw, err.Error(), http.StatusServiceUnavailable)
			return
		}
		s, err := w.book.State(r.Context(), w.barrier.DB())
		if err != nil {
			http.Error(rw, err.Error(), http.StatusInternalServerError)
			return
		}
		rw.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(rw).Encode(s) // the caller has left, then
	})
	return mux
}
