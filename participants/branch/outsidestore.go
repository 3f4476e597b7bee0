package branch

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file has the routes with which coordinators check and recover the store of an Outside.

// OutsideStore is a barrier that takes part in package storecheck, such as package redisbarrier's.
// Its methods are like those of barrier.Barrier.
type OutsideStore interface {
	HearClaim(claim *storecheck.Claim) (answer func() storecheck.Claim)
	ServeStore(ctx context.Context, in storecheck.Request, claim *storecheck.Claim) (storecheck.Report, error)
	// CheckStore judges the store for a request. claim, which may be nil, must have been heard.
	CheckStore(ctx context.Context, claim *storecheck.Claim) error
	Raise(ctx context.Context, slots []barrier.SlotEpoch) error
	Tries(ctx context.Context, slots []int) ([]barrier.Try, error)
	inspectable
}

// CheckStore lets coordinators check and recover the functions' store. Call it before serving.
func (o *Outside) CheckStore(s OutsideStore) { o.store = s }

func (o *Outside) mountStore(mux *http.ServeMux) {
	if o.store == nil {
		return
	}
	// The probe offers nothing else, because failovers and drift scans need more than these routes.
	mux.HandleFunc("GET "+protocol.Probe, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(OfferHeader, BatchPath)
		writeJSON(w, http.StatusOK, storecheck.Offer{Store: true})
	})
	mountStoreRoute(mux, o, storecheck.Path, o.store.ServeStore)
	mountStoreRoute(mux, o, protocol.Fence, func(ctx context.Context, slots []barrier.SlotEpoch, _ *storecheck.Claim) (struct{}, error) {
		return struct{}{}, o.store.Raise(ctx, slots)
	})
	mountStoreRoute(mux, o, protocol.Tries, func(ctx context.Context, in struct{ Slots []int }, _ *storecheck.Claim) (map[string]any, error) {
		tries, err := o.store.Tries(ctx, in.Slots)
		return map[string]any{"tries": tries}, err
	})
	mountStoreRoute(mux, o, protocol.Inspect, o.inspect)
}

func mountStoreRoute[In, Out any](mux *http.ServeMux, o *Outside, path string, serve func(context.Context, In, *storecheck.Claim) (Out, error)) {
	mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		w, r = exchangeClaims(w, r)
		var in In
		var out Out
		claim, err := hearRequest(o.store, 0, r)
		if err == nil {
			err = readJSON(w, r, &in)
		}
		if err == nil && path != storecheck.Path {
			err = o.admit(r.Context(), claim)
		}
		if err == nil {
			out, err = serve(r.Context(), in, claim)
		}
		respond(w, o.logger, path, out, err)
	})
}

func (o *Outside) admit(ctx context.Context, claim *storecheck.Claim) error {
	err := o.store.CheckStore(ctx, claim)
	if problem, ok := errors.AsType[*storecheck.Problem](err); ok && problem.Cause == storecheck.Recovering && claim != nil && claim.Recovery {
		return nil
	}
	return err
}

func (o *Outside) inspect(ctx context.Context, ask []barrier.BranchKey, _ *storecheck.Claim) ([]Inspected, error) {
	if len(ask) > inspectMax {
		return nil, fmt.Errorf("%w: %d branches; at most %d are answered", barrier.ErrInvalid, len(ask), inspectMax)
	}
	return inspectBarrier(ctx, o.store, ask)
}
