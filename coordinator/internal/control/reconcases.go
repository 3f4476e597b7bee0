package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/reconstate"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

const maxListedCases = 500

// CaseList is the start of a list of reconciliation cases.
type CaseList struct {
	Cases []dayend.Finding `json:"cases"`
	// More means that the list was cut off.
	More bool `json:"more"`
	// Warning says why the payment service's cases are missing.
	Warning string `json:"warning,omitempty"`
}

// CaseFilter selects reconciliation cases.
type CaseFilter struct {
	Channel string `json:"channel,omitempty"`
	Day     string `json:"day,omitempty"`
	// All includes resolved cases.
	All bool `json:"all,omitempty"`
}

// SettleCaseRequest ends a reconciliation case.
type SettleCaseRequest struct {
	ID     string `json:"id"`
	Reason string `json:"reason"`
	// Action is close, which is the default and moves no money. A case of the payment service also takes book and reverse.
	Action string `json:"action,omitempty"`
}

// withCases opens the reconciliation database for one request. It neither creates nor migrates it; lockstep recon does.
func (s Support) withCases(ctx context.Context, work func(context.Context, *dayend.Book) error) error {
	if s.ReconState == "" {
		return &Error{Code: NotConfigured, Err: errors.New("this coordinator runs without --recon-state and knows no payment service, so it cannot show reconciliation cases")}
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	db, dialect, err := reconstate.Open(ctx, s.ReconState)
	if err != nil {
		return fmt.Errorf("recon-state: %w", err)
	}
	if err = dialect.CheckFormat(ctx, db, format.ReconTables); err == nil {
		err = work(ctx, &dayend.Book{DB: db, Dialect: dialect, Now: time.Now})
	}
	if errors.Is(err, dayend.ErrNoFinding) {
		err = &Error{Code: NotFound, Err: err}
	} else if _, ok := errors.AsType[*dayend.Conflict](err); ok {
		err = &Error{Code: Conflict, Err: err}
	}
	return errors.Join(err, db.Close())
}

// Cases lists reconciliation cases.
func (s Support) Cases(ctx context.Context, filter CaseFilter) (*CaseList, error) {
	list, full := &CaseList{Cases: []dayend.Finding{}}, errors.New("the list is full")
	switch found, err := s.addServiceCases(ctx, filter, list); {
	case s.ReconState == "" && (found || err != nil):
		return list, err
	case err != nil:
		list.Warning = err.Error()
	}
	err := s.withCases(ctx, func(ctx context.Context, b *dayend.Book) error {
		err := b.Each(ctx, dayend.Filter{Channel: filter.Channel, Day: strings.ReplaceAll(filter.Day, "-", ""), Standing: !filter.All}, func(f dayend.Finding) error {
			if len(list.Cases) == maxListedCases {
				return full
			}
			list.Cases = append(list.Cases, f)
			return nil
		})
		if errors.Is(err, full) {
			list.More = true
			return nil
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return list, nil
}

// Case reads one reconciliation case.
func (s Support) Case(ctx context.Context, id string) (f *dayend.Finding, err error) {
	if serviceCaseID.MatchString(id) {
		return s.serviceCase(ctx, http.MethodGet, id, nil)
	}
	err = s.withCases(ctx, func(ctx context.Context, b *dayend.Book) (err error) {
		f, err = b.Finding(ctx, id)
		return err
	})
	return f, err
}

// SettleCase records the decision in the reconciliation's own audit log. It refuses a case whose refund has started.
func (s Support) SettleCase(ctx context.Context, a Actor, req SettleCaseRequest) (f *dayend.Finding, err error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	if serviceCaseID.MatchString(req.ID) && s.Arbiter != nil {
		return s.resolveServiceCase(ctx, a, req)
	}
	if req.Action != "" && req.Action != "close" {
		return nil, invalid("action", "this case can only be closed here; see lockstep recon --help")
	}
	err = s.withCases(ctx, func(ctx context.Context, b *dayend.Book) (err error) {
		if strings.TrimSpace(req.Reason) == "" {
			return invalid("reason", "it is required for the audit log")
		}
		f, err = b.Settle(ctx, nil, req.ID, a.Name, req.Reason)
		return err
	})
	return f, err
}

// MaskCase removes statement text, which may identify buyers.
func MaskCase(f *dayend.Finding) {
	f.Raw = ""
	if f.Class == dayend.BadLine { // the reason quotes a cell
		f.Text = "the line is unreadable"
	}
	for i := range f.CandidateList() {
		f.CandidateList()[i].Raw = ""
	}
}
