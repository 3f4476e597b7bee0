package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonbody"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// serveState serves POST /accounts/state, which freezes, reopens or closes a wallet in every region.
func (w *wallets) serveState(rw http.ResponseWriter, r *http.Request) {
	var in struct {
		ID    string       `json:"id"`
		State ledger.State `json:"state"`
	}
	if err := jsonbody.NewDecoder(http.MaxBytesReader(rw, r.Body, 1<<20)).Decode(&in); err != nil {
		http.Error(rw, "body: "+err.Error(), http.StatusBadRequest)
		return
	}
	if err := w.setState(r.Context(), in.ID, in.State); errors.Is(err, sql.ErrNoRows) {
		http.Error(rw, fmt.Sprintf("account %q is not open", in.ID), http.StatusNotFound)
	} else if err != nil {
		http.Error(rw, err.Error(), branch.Status(err))
	}
}

func (w *wallets) setState(ctx context.Context, id string, to ledger.State) error {
	if err := barrier.CheckID("id", id, 128); err != nil {
		return err
	}
	if strings.HasPrefix(id, "house:") {
		return fmt.Errorf("%w: account %q is not a wallet", barrier.ErrInvalid, id)
	}
	err := sqldb.InTx(ctx, w.barrier.DB(), func(tx *sql.Tx) error {
		home, _, err := w.barrier.IsHome(ctx, tx, barrier.SlotOf(id))
		if err == nil && !home && to == ledger.Closed {
			err = fmt.Errorf("%w: close account %q in its home region, which knows its holds", barrier.ErrMoved, id)
		}
		return err
	})
	if err != nil {
		return err
	}
	return w.book.SetState(ctx, w.barrier.DB(), id, to)
}
