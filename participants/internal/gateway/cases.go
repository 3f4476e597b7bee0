package gateway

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

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// casePrefix starts the id of each of this service's cases.
const casePrefix = "pay-"

const (
	// byDayEnd is the actor of what the service resolves itself.
	byDayEnd = "day end"
	// maxListedCases is one more than the console shows, so that it can tell that the list was cut off.
	maxListedCases = 501
)

var casePattern = regexp.MustCompile(`^` + casePrefix + `[0-9a-f]{25}$`)

// dayCase is a stored difference between a statement and the payments.
type dayCase struct{ dayend.Finding }

func (c *dayCase) flag() int64 { return flagIf(c.Status == dayend.StatusOpen, flagOpenCase) }

func (c *dayCase) end(by, outcome string, now time.Time) {
	c.Status = dayend.StatusEnded
	c.Who = by
	c.Outcome = outcome
	c.EndedMS = now.UnixMilli()
}

// caseID is the same whenever a day is compared.
func caseID(f *dayend.Finding) string {
	line := f.Line
	if slices.Contains([]dayend.Class{dayend.Short, dayend.StateDiffers, dayend.LostAnswer, dayend.AmountDiffers}, f.Class) {
		line = 0 // An order has one of these at most.
	}
	return casePrefix + hash(f.Day, string(encode([]any{f.Channel, f.Class, f.Key, line})))
}

// openCase stores a finding, unless an operator has ended its case. It returns the case.
func (s *Service) openCase(ctx context.Context, f dayend.Finding) (*dayCase, error) {
	f.ID = caseID(&f)
	f.Raw = fmt.Sprintf("%.1000s", f.Raw)
	for i := range f.CandidateList() {
		f.CandidateList()[i].Case = ""
	}
	return update(ctx, s, sharedAccount(kindCase, f.ID), func(c *dayCase) error {
		if c.Status != dayend.StatusEnded || c.Who == byDayEnd {
			f.FoundMS = cmp.Or(c.FoundMS, s.now().UnixMilli())
			c.Finding = f
		}
		return nil
	})
}

func (s *Service) endCase(ctx context.Context, id, by, outcome string) (*dayCase, error) {
	return update(ctx, s, sharedAccount(kindCase, id), func(c *dayCase) error {
		if c.Status == dayend.StatusOpen {
			c.end(by, outcome, s.now())
		}
		return nil
	})
}

// listCases reads this region's database, newest first. An empty channel or day matches all.
func (s *Service) listCases(ctx context.Context, channelName, day string, ended bool, limit int) ([]dayend.Finding, error) {
	clause, value := "due_ms = ?", any(flagOpenCase)
	if ended {
		clause, value = "updated_ms > 0 AND kind = ?", kindCase
	}
	all, full := []dayend.Finding{}, errors.New("the list is full")
	err := s.store.Scan(ctx, clause+" ORDER BY updated_ms DESC", []any{value}, func(_ string, a store.Account) error {
		c, err := decode[dayCase](a)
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

func (s *Service) getCases(r *http.Request) (any, error) {
	q := r.URL.Query()
	all, err := s.listCases(r.Context(), q.Get("channel"), q.Get("day"), q.Get("all") == "true", maxListedCases)
	return map[string]any{"cases": all[:min(len(all), maxListedCases-1)], "more": len(all) == maxListedCases}, err
}

func (s *Service) getCase(r *http.Request) (any, error) {
	return s.loadCase(r.Context(), r.PathValue("id"))
}

func (s *Service) loadCase(ctx context.Context, id string) (c *dayCase, err error) {
	if casePattern.MatchString(id) {
		c, _, err = load[*dayCase](ctx, s, sharedAccount(kindCase, id))
	}
	if err == nil && c == nil {
		err = notFound("case", id)
	}
	return c, err
}

// postCase adjusts the payment first and ends the case second, so a repeat completes an interrupted request.
func (s *Service) postCase(r *http.Request) (any, error) {
	in, err := jsonapi.Decode[struct {
		resolutionRequest
		// For is the user on whose behalf a coordinator sends the request.
		For string `json:"for"`
	}](r.Body)
	in.Reason = strings.TrimSpace(in.Reason)
	if err := cmp.Or(err, checkText("reason", in.Reason, 1, 1000), checkText("for", in.For, 0, 300)); err != nil {
		return nil, err
	}
	verb := map[string]string{actionBook: "booked", actionReverse: "reversed", actionClose: "closed"}[in.Action]
	if verb == "" {
		return nil, invalid("action", "it must be book, reverse or close")
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	c, err := s.loadCase(ctx, r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	if c.Status == dayend.StatusEnded && !strings.HasPrefix(c.Outcome, verb+":") {
		return nil, conflict("wrong_state", "", "the case has already ended: %s", c.Outcome)
	}
	act := resolution{resolutionRequest: in.resolutionRequest, By: strings.TrimSuffix(operatorOf(r)+" for "+in.For, " for ")}
	if in.Action != actionClose {
		if err := s.adjust(ctx, &c.Finding, act); err != nil {
			return nil, err
		}
	}
	return update(ctx, s, sharedAccount(kindCase, c.ID), func(c *dayCase) error {
		// A posting replaces the outcome of a concurrent close.
		if c.Status == dayend.StatusOpen || in.Action != actionClose && !strings.HasPrefix(c.Outcome, verb+":") {
			c.end(act.By, verb+": "+in.Reason, s.now())
		}
		return nil
	})
}

// paymentOf returns the id of the payment that a finding is about, or "".
func paymentOf(f *dayend.Finding) string {
	order, _, _ := strings.Cut(f.Key, "/")
	if match := orderIDPattern.FindStringSubmatch(order); match != nil {
		return match[1]
	}
	return ""
}

func (s *Service) adjust(ctx context.Context, f *dayend.Finding, act resolution) error {
	if paymentOf(f) == "" {
		return conflict("wrong_state", "action", "the case is not about one of this service's orders, so it can only be closed")
	}
	c, err := s.currentSettings(ctx)
	if err != nil {
		return err
	}
	now := s.moment(c)
	act.At = now.Time
	if day, err := time.Parse("20060102", f.Day); err == nil { // A correction is settled with its day, if that is still open.
		now.day = day.Format(time.DateOnly)
	}
	_, changed, err := s.updatePayment(ctx, paymentOf(f), func(p *payment) (books.Counters, error) { return p.adjust(f, act, now) })
	if changed {
		s.Log.Warn("reconciliation corrected a payment", "number", f.Key, "action", act.Action, "by", act.By, "reason", act.Reason)
	}
	return err
}
