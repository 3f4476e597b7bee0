package dayend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/tasks"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend/ordercheck"
)

// maxCasesPerDay stops a wrong statement or mapping from opening a case for every payment of a channel.
const maxCasesPerDay = 10_000

// reconciled is the result of one channel's day.
type reconciled struct {
	// At is when the comparison began. It covers nothing later. Older releases did not record it.
	At      time.Time `json:"at,omitzero"`
	Matched int64     `json:"matched"`
	// Resolved counts the differences that needed no operator. Cases counts those that were left open.
	Resolved int `json:"resolved"`
	Cases    int `json:"cases"`
	// Error says why the day could not be compared. Waived means that an operator has closed the case about that.
	Error  string `json:"error,omitempty"`
	Waived bool   `json:"waived,omitempty"`
}

// reconcile compares a channel's statement with the payments, which this region must have caught up with.
// used means that the channel had orders or refunds that day.
func (s *Closer) reconcile(ctx context.Context, c *settings.Settings, name string, day time.Time, early, used bool) (result reconciled, _ error) {
	result.At = s.Store.Clock()
	findings, matched, err := s.compare(ctx, name, day, early, used)
	if err != nil {
		return result, err
	}
	if len(findings) > maxCasesPerDay {
		return result, fmt.Errorf("there are %d differences, more than %d; check the statement and its mapping", len(findings), maxCasesPerDay)
	}
	result.Matched = matched
	earlier, err := s.listCases(ctx, name, day.Format(time.DateOnly), true, -1)
	if err != nil {
		return result, fmt.Errorf("read the day's cases: %w", err)
	}
	findings = append(findings, revisions(earlier, findings)...)
	standing := map[string]bool{}
	for _, f := range findings {
		f.Channel, f.Day, f.Status = name, day.Format("20060102"), recon.StatusOpen
		found := &dayCase{f}
		if err := s.investigate(ctx, c, found, early); err != nil {
			return result, fmt.Errorf("investigate %.80q: %w", f.Key, err)
		}
		stored, err := s.openCase(ctx, found.Finding)
		if err != nil {
			return result, fmt.Errorf("store the case of %.80q: %w", f.Key, err)
		}
		standing[stored.ID] = true
		if stored.Status == recon.StatusOpen {
			result.Cases++
		} else if stored.Who == byDayEnd {
			result.Resolved++
		}
	}
	open, err := s.listCases(ctx, name, day.Format(time.DateOnly), false, -1)
	for _, f := range open {
		if err == nil && !standing[f.ID] {
			_, err = s.endCase(ctx, f.ID, byDayEnd, "a later comparison found no such difference")
		}
	}
	return result, err
}

// revised is the class of an adjusted difference that a later comparison no longer finds as it was.
const revised recon.Class = "revised"

// revisions returns those findings. The compared orders have no adjustments, so an obsolete one would otherwise go unnoticed.
func revisions(cases, findings []recon.Finding) (all []recon.Finding) {
	listed := func(f recon.Finding) int64 { return cmp.Or(f.Theirs, &recon.Row{}).Amount }
	for _, c := range cases {
		isSame := func(f recon.Finding) bool { return f.Class == c.Class && f.Key == c.Key && listed(f) == listed(c) }
		if c.Class != revised && strings.HasPrefix(c.Outcome, adjustedPrefix) && !slices.ContainsFunc(findings, isSame) {
			all = append(all, recon.Finding{
				Kind: c.Kind, Class: revised, Key: c.Key, Line: c.Line,
				Text: fmt.Sprintf("the difference of case %s has changed or is gone since it was %s; check the statement, and adjust again", c.ID, c.Outcome),
			})
		}
	}
	return all
}

func (s *Closer) compare(ctx context.Context, name string, day time.Time, early, used bool) (_ []recon.Finding, matched int64, err error) {
	if s.Channels[name] == nil || s.Mappings[name] == nil {
		return nil, 0, errors.New("the channel is missing from this process's channels file")
	}
	dir, err := os.MkdirTemp("", "lockstep-day-end-*")
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	statement, err := s.statement(ctx, name, day, dir, early, used)
	if errors.Is(err, channel.ErrEmptyDay) {
		findings, err := s.allMissing(ctx, name, day)
		return findings, 0, err
	} else if err != nil {
		return nil, 0, fmt.Errorf("download the statement: %w", err)
	}
	orders, err := os.CreateTemp(dir, "orders-*.csv")
	if err != nil {
		return nil, 0, err
	}
	if err := errors.Join(s.Payments.WriteOrders(ctx, orders, name, day), orders.Close()); err != nil {
		return nil, 0, fmt.Errorf("write the orders to compare: %w", err)
	}
	result, err := ordercheck.Compare(ctx, s.Mappings[name], statement, day.Format("20060102"), early, ordercheck.Source{File: orders.Name(), Zone: "UTC"})
	if err != nil {
		return nil, 0, err
	}
	return result.Findings, result.Run.Matched, nil
}

// allMissing returns the findings of a day on which the channel says it had no transactions.
func (s *Closer) allMissing(ctx context.Context, name string, day time.Time) (all []recon.Finding, _ error) {
	end, err := s.Mappings[name].CutOf(day.Format("20060102"))
	if err != nil {
		return nil, err
	}
	err = s.Payments.EachRow(ctx, name, day, func(r gateway.OrderRow) error {
		if r.State == channelfile.Paid && r.At.Before(end) && !r.At.Before(end.AddDate(0, 0, -1)) && len(all) <= maxCasesPerDay {
			ours := &recon.Row{Key: r.Key(), Amount: r.Amount, Currency: r.Currency, State: r.State, Outgoing: r.Refund != "", AtMS: r.At.UnixMilli()}
			all = append(all, recon.Finding{Kind: channelfile.Business, Class: recon.Long, Key: ours.Key, Ours: ours, Text: channel.ErrEmptyDay.Error()})
		}
		return nil
	})
	return all, err
}

// investigate reads a case's payment at its home, asks its channel, and ends the case if that settles it.
func (s *Closer) investigate(ctx context.Context, c *settings.Settings, found *dayCase, early bool) error {
	ctx, cancel := context.WithTimeout(ctx, tasks.Timeout)
	defer cancel()
	f := &found.Finding
	p, err := s.Payments.OwnPayment(ctx, "", gateway.PaymentOf(f))
	if problem.IsNotFound(err) {
		return nil
	} else if err != nil {
		return err
	}
	f.Merchant, f.OrderNo = cmp.Or(p.Claimant, p.Merchant), p.Request.OrderNo
	if p.RowOf(f).State == channelfile.Open {
		if _, err := s.Payments.Drive(ctx, p, true); err != nil {
			f.Text += fmt.Sprintf("; asking the channel failed: %.200s", err)
		}
		if p, err = s.Payments.OwnPayment(ctx, "", p.ID); err != nil {
			return err
		}
	}
	switch row := p.RowOf(f); {
	case row.State == channelfile.Paid && row.ListedAsPaid(f):
		found.end(byDayEnd, "the channel has confirmed the result, and it is posted", s.Store.Now())
	case f.Class == recon.Long && row.Refund == "" && p.HasPosted(row) && !early:
		return s.askAboutMissing(ctx, c, found, p)
	}
	return nil
}

// askAboutMissing reverses our posting only if the channel confirms that the order has ended unpaid. It never refunds.
// An order that the channel does not know may belong to another account there, so that is left to an operator.
func (s *Closer) askAboutMissing(ctx context.Context, c *settings.Settings, found *dayCase, p *gateway.Payment) error {
	if stored, err := s.loadCase(ctx, caseID(&found.Finding)); !problem.IsNotFound(err) && (err != nil || stored.Status == recon.StatusEnded && stored.Who != byDayEnd) {
		return err // An operator's decision stands.
	}
	switch answer, err := s.Payments.Query(ctx, c, p); {
	case errors.Is(err, errors.ErrUnsupported):
		found.Text += "; this channel has no queries, so check its next statement or ask it before you reverse the payment"
	case err != nil:
		found.Text += fmt.Sprintf("; asking the channel failed: %.200s", err)
	case answer.State != channel.Closed && answer.State != channel.Declined || len(p.Refunds) > 0:
		found.Text += "; asked about the order, the channel answered: " + string(answer.State)
	default:
		const reason = "the channel confirmed that it collected nothing"
		if err := s.Payments.Adjust(ctx, &found.Finding, gateway.ActionReverse, reason, byDayEnd); err != nil {
			found.Text += fmt.Sprintf("; %s, but the reversal failed: %.200s", reason, err)
			return nil
		}
		found.end(byDayEnd, "reversed: "+reason, s.Store.Now())
	}
	return nil
}
