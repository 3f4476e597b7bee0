package branch

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/lifecycle"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file serves the replication of account definitions. See package lifecycle.

// ErrUnconfirmed means that, under --survive region, an account's opening or state has not reached every region that could take over.
// The change may still take effect. Repeat it, in any region. Status gives it 503.
var ErrUnconfirmed = lifecycle.ErrUnconfirmed

var errSuperseded = errors.New("this region has a newer definition")

// definitionPage travels unchanged from one region's outbox to another region's participant.
type definitionPage struct {
	Version     int                    `json:"version"`
	Definitions []lifecycle.Definition `json:"definitions"`
	Next        string                 `json:"next"`
	Strict      int64                  `json:"strict,omitempty"`
	// Rowless is the result of lifecycle.Store.Rowless.
	Rowless []string `json:"rowless,omitempty"`
}

func pageOf(ctx context.Context, store *lifecycle.Store, records []lifecycle.Record) (_ definitionPage, err error) {
	page := definitionPage{Version: format.Definitions.Version}
	for _, record := range records {
		if page.Next = record.Account; !record.Damaged {
			page.Definitions = append(page.Definitions, record.Definition)
		}
	}
	if store.Rowless != nil {
		page.Rowless, err = store.Rowless(ctx, lifecycle.Accounts(page.Definitions))
	}
	return page, err
}

// definitions returns the participant's store, or nil if it has none.
func (p *Participant) definitions(ctx context.Context) (*lifecycle.Store, error) {
	owner, ok := p.movable.(interface{ Definitions() *lifecycle.Store })
	if !ok {
		return nil, nil
	}
	if ok, err := owner.Definitions().Available(ctx, p.barrier.DB()); !ok {
		return nil, err
	}
	return owner.Definitions(), nil
}

// SurvivesRegion reports whether a coordinator has recorded in the database that the deployment runs with --survive region.
func (p *Participant) SurvivesRegion(ctx context.Context) (bool, error) {
	store, err := p.definitions(ctx)
	if store == nil {
		return false, err
	}
	strict, err := store.Strict(ctx, barrier.Reading(p.barrier.DB()))
	return strict != 0, err
}

// withDefinitions looks for the table of definitions before a request that may use it inside a transaction.
func (p *Participant) withDefinitions(mux *http.ServeMux) http.Handler {
	return definitionsFirst{p, mux}
}

type definitionsFirst struct {
	p   *Participant
	mux *http.ServeMux
}

func (d definitionsFirst) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != protocol.Probe {
		if _, err := d.p.definitions(r.Context()); err != nil {
			d.p.answer(w, "definitions", nil, err)
			return
		}
	}
	d.p.requireStore(d.mux).ServeHTTP(w, r)
}

func (p *Participant) mountDefinitions(mux *http.ServeMux) {
	route := func(pattern string, serve func(*http.Request, *lifecycle.Store) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			var out any
			store, err := p.definitions(r.Context())
			if store != nil {
				r.Body = http.MaxBytesReader(w, r.Body, snapshotBytesMax)
				out, err = serve(r, store)
			} else if err == nil {
				http.Error(w, "this participant does not replicate account definitions", http.StatusNotFound)
				return
			}
			p.answer(w, "definitions", out, err)
		})
	}
	route("GET "+protocol.Definitions, func(r *http.Request, store *lifecycle.Store) (any, error) {
		records, err := p.outbox(r, store)
		if err != nil {
			return nil, err
		}
		page, err := pageOf(r.Context(), store, records)
		if err == nil && r.Context().Err() == nil { // A poll may end because its caller has left.
			page.Strict, err = store.Strict(r.Context(), barrier.Reading(p.barrier.DB()))
		}
		return page, err
	})
	route("POST "+protocol.Strictness, func(r *http.Request, store *lifecycle.Store) (any, error) {
		var in protocol.DefinitionMode
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			return nil, fmt.Errorf("%w: body: %w", barrier.ErrInvalid, err)
		}
		if in.Revision <= 0 {
			return nil, fmt.Errorf("%w: revision must be positive", barrier.ErrInvalid)
		}
		return struct{}{}, store.SetMode(r.Context(), p.barrier.DB(), in)
	})
	route("GET "+protocol.AllDefinitions, func(r *http.Request, store *lifecycle.Store) (any, error) {
		records, err := store.Page(r.Context(), p.barrier.DB(), r.URL.Query().Get("after"))
		if err != nil {
			return nil, err
		}
		return pageOf(r.Context(), store, records)
	})
	route("POST "+protocol.Definitions, p.receiveDefinitions)
	route("POST "+protocol.Delivered, func(r *http.Request, store *lifecycle.Store) (any, error) {
		var in lifecycle.Delivery
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			return nil, fmt.Errorf("%w: body: %w", barrier.ErrInvalid, err)
		}
		if !slices.Contains(in.Peers, in.Region) {
			return nil, fmt.Errorf("%w: peers must include region %q", barrier.ErrInvalid, in.Region)
		}
		return struct{}{}, store.Acknowledge(r.Context(), p.barrier.DB(), in)
	})
}

func (p *Participant) outbox(r *http.Request, store *lifecycle.Store) ([]lifecycle.Record, error) {
	q := r.URL.Query()
	if q.Has("refused") {
		return store.Refusals(r.Context(), p.barrier.DB(), q.Get("for"), q.Get("after"))
	}
	limit := lifecycle.DefaultPage
	if q.Has("bulk") {
		limit = lifecycle.MaxPage
	}
	return store.Pending(r.Context(), p.barrier.DB(), q.Get("for"), q.Get("after"), limit)
}

// receiveDefinitions applies a page. A failure affects only its account. A conflict counts as delivered, and is left to drift repair.
// With the parameter exact, a conflict is a failure, and so is a change that has lost to another.
func (p *Participant) receiveDefinitions(r *http.Request, store *lifecycle.Store) (any, error) {
	var page definitionPage
	err := json.NewDecoder(r.Body).Decode(&page)
	if err == nil {
		err = format.Definitions.Check("request", page.Version)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: body: %w", barrier.ErrInvalid, err)
	}
	for i, d := range page.Definitions {
		page.Definitions[i].IsRowless = slices.Contains(page.Rowless, d.Account)
	}
	var delivered []lifecycle.Definition
	var refused []string
	failed := map[string]string{}
	results := p.applyDefinitions(r.Context(), store, page.Definitions)
	isExact := r.URL.Query().Has("exact")
	var stored map[string]lifecycle.Definition
	if isExact {
		if stored, err = store.ByAccount(r.Context(), p.barrier.DB(), page.Definitions); err != nil {
			return nil, err
		}
	}
	for i, d := range page.Definitions {
		if results[i] == nil && d.Revision > 1 && stored[d.Account].Supersedes(d) {
			results[i] = errSuperseded
		}
		switch err := results[i]; {
		case errors.Is(err, lifecycle.ErrHomeRefused):
			refused = append(refused, d.Account)
		case errors.Is(err, barrier.ErrRefused) && !isExact:
			p.options.Log.Warn("another region opened this account differently; run lockstep drift run", "account", d.Account, "err", err)
		case err != nil:
			failed[d.Account] = err.Error()
			continue
		}
		delivered = append(delivered, d)
	}
	if len(refused) > 0 {
		p.options.Log.Warn("another region opened accounts differently from their home; run lockstep drift run", "count", len(refused), "account", refused[0])
	}
	return map[string]any{"delivered": delivered, "failed": failed, "refused": refused, "bulk": store.ReceiveAll != nil}, nil
}

// applyDefinitions returns each definition's result. If a bulk transaction fails, its halves are tried separately.
func (p *Participant) applyDefinitions(ctx context.Context, store *lifecycle.Store, all []lifecycle.Definition) []error {
	results := make([]error, len(all))
	if store.ReceiveAll == nil {
		for i, d := range all {
			results[i] = p.applyDefinition(ctx, store, d)
		}
		return results
	}
	failures, err := store.ReceiveAll(ctx, all)
	if half := len(all) / 2; err != nil && half > 0 && ctx.Err() == nil {
		return append(p.applyDefinitions(ctx, store, all[:half]), p.applyDefinitions(ctx, store, all[half:])...)
	}
	for i, d := range all {
		results[i] = cmp.Or(err, failures[d.Account])
	}
	return results
}

func (p *Participant) applyDefinition(ctx context.Context, store *lifecycle.Store, d lifecycle.Definition) error {
	// The slot's lock keeps its home from moving. A definition is valid in every epoch.
	at := barrier.SlotEpoch{Slot: barrier.SlotOf(d.Account), Epoch: math.MaxInt64}
	return p.barrier.Fenced(ctx, []barrier.SlotEpoch{at}, nil, func(ctx context.Context, tx *sql.Tx) error {
		home, confirmed, err := p.barrier.IsHome(ctx, tx, at.Slot)
		if err != nil {
			return err
		}
		if home && !confirmed && d.Revision > 1 {
			return errors.New("no coordinator has confirmed the account's home since this process started")
		}
		return store.Receive(ctx, tx, d, home)
	})
}
