package books

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
)

// adoption is an operator's confirmation that a merchant's earlier balance income is still owed. While it is not done,
// the merchant's home lists all of its orders again. Booking skips those that it has.
type adoption struct {
	Merchant string    `json:"merchant"`
	By       string    `json:"by"`
	Reason   string    `json:"reason"`
	At       time.Time `json:"at"`
	After    string    `json:"after,omitempty"`
	Done     bool      `json:"done"`
}

func (a *adoption) Due(updated time.Time) time.Time {
	if a.Done {
		return time.Time{}
	}
	return updated
}

// PostAdoption serves POST /merchants/{id}/earlier-income.
func (s *Keeper) PostAdoption(r *http.Request, name string) (any, error) {
	in, err := jsonapi.Decode[struct {
		Reason string `json:"reason"`
	}](r.Body)
	if err := cmp.Or(err, problem.CheckText("reason", strings.TrimSpace(in.Reason), 1, 200)); err != nil {
		return nil, err
	}
	if err := problem.CheckText("id", name, 1, 64); err != nil {
		return nil, err
	}
	if currency, _, err := s.Balances.Income(r.Context(), name); currency == "" || err != nil {
		return nil, cmp.Or(err, problem.NotFound("the balance account of merchant", name))
	}
	confirmed, err := trail.Update(r.Context(), s.Store, store.ID(store.KindAdoption, "", settings.MerchantID(name)), func(a *adoption) *accounting.Action {
		record := &accounting.Action{
			Type: "income.adopted", Merchant: settings.MerchantID(name), Author: accounting.Author{By: problem.OperatorOf(r), Reason: in.Reason, At: s.Store.Clock()},
			Old: accounting.Values{"adopted": a.Merchant != ""}, New: accounting.Values{"adopted": true},
		}
		if a.Merchant == "" {
			*a = adoption{Merchant: name, By: problem.OperatorOf(r), Reason: in.Reason, At: s.Store.Clock()}
		}
		a.After = ""
		a.Done = false
		return record
	})
	if err != nil {
		return nil, err
	}
	s.Log.Warn("an operator confirmed a merchant's earlier income", "merchant", name, "by", problem.OperatorOf(r), "reason", in.Reason)
	return problem.WithStatus(http.StatusAccepted, confirmed), nil
}

// ContinueAdoption lists the next page of a stored adoption.
func (s *Keeper) ContinueAdoption(ctx context.Context, account string, stored store.Account) error {
	a, err := store.Decode[*adoption](stored)
	if err != nil {
		return err
	}
	ids, next, err := s.Balances.Relist(ctx, a.Merchant, a.After)
	if err != nil {
		return err
	}
	// Only this region's outbox has the page, so a new home must list it again unless all of it is booked.
	if booked, err := s.Store.Booked(ctx, ids); err != nil || len(booked) < len(ids) {
		return err
	}
	a.After = next
	a.Done = a.After == ""
	return s.Store.Commit(ctx, s.Store.Write(account, stored, a))
}
