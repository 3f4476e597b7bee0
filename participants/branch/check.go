package branch

import (
	"context"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file serves /lockstep/check.

// pagedBooks are books whose accounts a drift scan lists and compares in pages.
type pagedBooks interface {
	ListAccounts(ctx context.Context, cursor string, changedSinceMillis, changedBeforeMillis int64) (any, error)
	Screen(ctx context.Context, cursor string) (any, error)
	Summarize(ctx context.Context, ids []string, shallow bool) (any, error)
}

// rehearser can run a branch's functions without storing the result.
type rehearser interface {
	Rehearse(ctx context.Context, k barrier.BranchKey) (any, error)
}

func (p *Participant) mountCheck(mux *http.ServeMux) {
	mux.HandleFunc("GET "+protocol.Check, func(w http.ResponseWriter, r *http.Request) {
		out, err := p.checkWhole(r)
		p.answer(w, "check", out, err)
	})
	mux.HandleFunc("POST "+protocol.Check, func(w http.ResponseWriter, r *http.Request) {
		books, ok := p.movable.(pagedBooks)
		if !ok {
			http.Error(w, "this participant does not check its accounts in pages", http.StatusMethodNotAllowed)
			return
		}
		out, err := checkPage(w, r, books)
		p.answer(w, "check", out, err)
	})
}

// checkWhole checks all accounts, unless both the caller and the books can use pages.
func (p *Participant) checkWhole(r *http.Request) (any, error) {
	if _, ok := p.movable.(pagedBooks); ok && r.URL.Query().Has("paged") {
		return map[string]bool{"paged": true}, nil
	}
	books, err := p.books()
	if err != nil {
		return nil, err
	}
	return books.Check(r.Context(), barrier.Reading(p.barrier.DB()))
}

// checkPage summarizes the accounts that the request names. If it names none, checkPage lists ids.
func checkPage(w http.ResponseWriter, r *http.Request, books pagedBooks) (any, error) {
	var in struct {
		Accounts     []string `json:"accounts"`
		Shallow      bool     `json:"shallow"`
		Cursor       string   `json:"cursor"`
		ChangedSince int64    `json:"changed_since"`
		// ChangedBefore is 0 for the time of the first page.
		ChangedBefore int64 `json:"changed_before"`
		Screen        bool  `json:"screen"`

		Rehearse *barrier.BranchKey `json:"rehearse"`
	}
	if err := readJSON(w, r, &in); err != nil {
		return nil, err
	}
	if books, ok := books.(rehearser); ok && in.Rehearse != nil {
		return books.Rehearse(r.Context(), *in.Rehearse)
	}
	if in.Accounts != nil {
		return books.Summarize(r.Context(), in.Accounts, in.Shallow)
	}
	if in.Screen {
		return books.Screen(r.Context(), in.Cursor)
	}
	return books.ListAccounts(r.Context(), in.Cursor, in.ChangedSince, in.ChangedBefore)
}
