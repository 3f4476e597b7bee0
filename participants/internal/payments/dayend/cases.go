package dayend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

const (
	// byDayEnd is the actor of what the service resolves itself.
	byDayEnd = "day end"
	// closedPrefix starts the outcome of a case that an operator has closed. noLongerFound is that of one that a repeat has ended.
	closedPrefix  = "closed:"
	noLongerFound = "a later comparison found no such difference"
	// maxListedCases is one more than the console shows, so that it can tell that the list was cut off.
	maxListedCases = 501
)

var casePattern = regexp.MustCompile(`^` + gateway.CasePrefix + `[0-9a-f]{25}$`)

// dayCase is a stored difference between a statement and the payments.
type dayCase struct{ recon.Finding }

func (c *dayCase) Flag() int64 { return store.FlagIf(c.Status == recon.StatusOpen, store.FlagOpenCase) }

func (c *dayCase) end(by, outcome string, now time.Time) {
	c.Status = recon.StatusEnded
	c.Who = by
	c.Outcome = outcome
	c.EndedMS = now.UnixMilli()
}

// openCase stores a finding that no history decides. An operator's decision stands, unless it has closed another difference.
func (s *Closer) openCase(ctx context.Context, f recon.Finding) (*dayCase, error) {
	f.ID = cmp.Or(f.ID, gateway.CaseID(&f))
	return s.storeCase(ctx, f, func(old *dayCase) bool {
		hasChanged := strings.HasPrefix(old.Outcome, closedPrefix) && !gateway.HaveSameAmounts(&old.Finding, &f)
		return old.Status == recon.StatusEnded && old.Who != byDayEnd && !hasChanged
	})
}

// storeCase replaces a case, unless the stored one stands. It returns the case.
func (s *Closer) storeCase(ctx context.Context, f recon.Finding, stands func(*dayCase) bool) (*dayCase, error) {
	f.Raw = fmt.Sprintf("%.1000s", f.Raw)
	for i := range f.CandidateList() {
		f.CandidateList()[i].Case = ""
	}
	return store.Update(ctx, s.Store, store.SharedAccount(store.KindCase, f.ID), func(c *dayCase) error {
		if !stands(c) {
			f.FoundMS = cmp.Or(c.FoundMS, s.Store.Now().UnixMilli())
			c.Finding = f
		}
		return nil
	})
}

func (s *Closer) endCase(ctx context.Context, id, by, outcome string) (*dayCase, error) {
	return store.Update(ctx, s.Store, store.SharedAccount(store.KindCase, id), func(c *dayCase) error {
		if c.Status == recon.StatusOpen {
			c.end(by, outcome, s.Store.Now())
		}
		return nil
	})
}

// listCases reads this region's database, newest first. An empty channel or day matches all.
func (s *Closer) listCases(ctx context.Context, channelName, day string, ended bool, limit int) ([]recon.Finding, error) {
	clause, value := "due_ms = ?", any(store.FlagOpenCase)
	if ended {
		clause, value = "updated_ms > 0 AND kind = ?", store.KindCase
	}
	all, full := []recon.Finding{}, errors.New("the list is full")
	err := s.Store.Scan(ctx, clause+" ORDER BY updated_ms DESC", []any{value}, func(_ string, a store.Account) error {
		c, err := store.Decode[dayCase](a)
		if cmp.Or(channelName, c.Channel) == c.Channel && cmp.Or(compactDay(day), c.Day) == c.Day {
			all = append(all, c.Finding)
		}
		if err == nil && len(all) == limit {
			return full
		}
		return err
	})
	if errors.Is(err, full) {
		return all, nil
	}
	return all, err
}

// compactDay returns a day as findings have it.
func compactDay(day string) string { return strings.ReplaceAll(day, "-", "") }

// GetCases serves GET /day-end/cases.
func (s *Closer) GetCases(r *http.Request) (any, error) {
	q := r.URL.Query()
	if _, err := time.Parse("20060102", compactDay(q.Get("day"))); err != nil && q.Get("day") != "" {
		return nil, problem.CheckDay("day", "")
	}
	if !slices.Contains([]string{"", "true", "false"}, q.Get("all")) {
		return nil, problem.Invalid("all", "it must be true or false")
	}
	all, err := s.listCases(r.Context(), q.Get("channel"), q.Get("day"), q.Get("all") == "true", maxListedCases)
	return map[string]any{"cases": all[:min(len(all), maxListedCases-1)], "more": len(all) == maxListedCases}, err
}

// GetCase serves GET /day-end/cases/{id}.
func (s *Closer) GetCase(r *http.Request) (any, error) {
	return s.loadCase(r.Context(), r.PathValue("id"))
}

// findCase returns nil if there is no such case.
func (s *Closer) findCase(ctx context.Context, id string) (c *dayCase, err error) {
	if casePattern.MatchString(id) {
		c, _, err = store.Load[*dayCase](ctx, s.Store, store.SharedAccount(store.KindCase, id))
	}
	return c, err
}

func (s *Closer) loadCase(ctx context.Context, id string) (*dayCase, error) {
	c, err := s.findCase(ctx, id)
	if err == nil && c == nil {
		err = problem.NotFound("case", id)
	}
	return c, err
}

// PostCase adjusts the payment first and ends the case second, so a repeat completes an interrupted request.
func (s *Closer) PostCase(r *http.Request) (any, error) {
	in, err := jsonapi.Decode[struct {
		Action string `json:"action"`
		Reason string `json:"reason"`
		// For is the user on whose behalf a coordinator sends the request.
		For string `json:"for"`
	}](r.Body)
	in.Reason = strings.TrimSpace(in.Reason)
	if err := cmp.Or(err, problem.CheckText("reason", in.Reason, 1, 1000), problem.CheckText("for", in.For, 0, 300)); err != nil {
		return nil, err
	}
	verb := map[string]string{gateway.ActionBook: "booked", gateway.ActionReverse: "reversed", gateway.ActionClose: "closed"}[in.Action]
	if verb == "" {
		return nil, problem.Invalid("action", "it must be book, reverse or close")
	}
	ctx, cancel := context.WithTimeout(r.Context(), store.RequestTimeout)
	defer cancel()
	c, err := s.loadCase(ctx, r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	if c.Status == recon.StatusEnded && !strings.HasPrefix(c.Outcome, verb+":") {
		return nil, problem.Conflict("wrong_state", "", "the case has already ended: %s", c.Outcome)
	}
	by := strings.TrimSuffix(problem.OperatorOf(r)+" for "+in.For, " for ")
	if in.Action == gateway.ActionClose {
		err = s.closeDifference(ctx, &c.Finding)
	} else {
		err = s.Payments.Adjust(ctx, &c.Finding, in.Action, in.Reason, by)
	}
	if err != nil {
		return nil, err
	}
	return trail.Update(ctx, s.Store, store.SharedAccount(store.KindCase, c.ID), func(c *dayCase) *accounting.Action {
		// A posting replaces the outcome of a concurrent close.
		if c.Status != recon.StatusOpen && (in.Action == gateway.ActionClose || strings.HasPrefix(c.Outcome, verb+":")) {
			return nil
		}
		record := &accounting.Action{
			Type: "case." + verb, Author: accounting.Author{By: by, Reason: in.Reason, At: s.Store.Clock()}, Number: c.ID, Payment: gateway.PaymentOf(&c.Finding),
			Old: accounting.Values{"status": c.Status, "class": c.Class, "channel": c.Channel, "day": c.Day}, New: accounting.Values{"status": recon.StatusEnded},
		}
		if c.Merchant != "" {
			record.Merchant = settings.MerchantID(c.Merchant)
		}
		c.end(by, verb+": "+in.Reason, s.Store.Now())
		return record
	})
}

// closeDifference releases what a payment withholds for a case.
func (s *Closer) closeDifference(ctx context.Context, f *recon.Finding) error {
	payment, isCurrent := gateway.PaymentOf(f), true
	if payment == "" {
		return nil
	}
	_, err := s.Payments.EditHistory(ctx, payment, func(p *gateway.Payment) error {
		isCurrent = p.CloseCase(f)
		return nil
	})
	switch {
	case problem.IsNotFound(err):
		return nil
	case err != nil || isCurrent:
		return err
	}
	return cmp.Or(s.Review(ctx, payment), problem.Conflict("wrong_state", "", "the difference has changed, so the case was not closed; read it again"))
}

// PrepareAdjustment returns a case, and the change that ends it in an adjustment's transaction. A case therefore gets one adjustment.
// It may have been closed before, which has posted nothing.
func (s *Closer) PrepareAdjustment(ctx context.Context, id, number string, author accounting.Author) (_ *recon.Finding, none store.Change, _ error) {
	if !casePattern.MatchString(id) {
		return nil, none, problem.NotFound("case", id)
	}
	account := store.SharedAccount(store.KindCase, id)
	c, stored, err := store.Load[*dayCase](ctx, s.Store, account)
	switch {
	case err != nil || c == nil:
		return nil, none, cmp.Or(err, problem.NotFound("case", id))
	case c.Class == recon.Uncompared:
		return nil, none, problem.Conflict("wrong_state", "case", "the case is about a whole statement; supply that, or close the case")
	case c.Status == recon.StatusEnded && !strings.HasPrefix(c.Outcome, closedPrefix):
		return nil, none, problem.Conflict("wrong_state", "case", "the case has already ended (%s); a further adjustment must omit it", c.Outcome)
	}
	if err := s.checkNotMoved(ctx, c); err != nil {
		return nil, none, err
	}
	c.end(author.By, fmt.Sprintf(adjustedPrefix+"%s (adjustment %s)", author.Reason, number), author.At)
	return &c.Finding, s.Store.Write(account, stored, c), nil
}

const adjustedPrefix = "adjusted: "

// checkNotMoved refuses a case that has appeared after an equal line was adjusted. A reissued statement may only have moved that line.
// A payment's history and the bank's comparison count their lines, so their cases need no such check.
func (s *Closer) checkNotMoved(ctx context.Context, c *dayCase) error {
	if c.Kind == channelfile.Bill {
		return nil
	}
	switch p, err := s.Payments.OwnPayment(ctx, "", gateway.PaymentOf(&c.Finding)); {
	case problem.IsNotFound(err):
	case err != nil || p.Judges(&c.Finding):
		return err
	}
	others, err := s.listCases(ctx, c.Channel, c.Day, true, -1)
	for _, f := range others {
		if f.Class == c.Class && f.Key == c.Key && f.Raw == c.Raw && strings.HasPrefix(f.Outcome, adjustedPrefix) && f.EndedMS < c.FoundMS {
			return problem.Conflict("wrong_state", "case", "case %s about an equal line was already adjusted; close this case, and if it is another difference, adjust without naming it", f.ID)
		}
	}
	return err
}
