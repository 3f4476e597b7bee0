package dayend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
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
	// Items lead from the books to the bank's balance at the end of the day. A channel has none.
	Items []history.BankItem `json:"items,omitempty"`
}

// reconcile compares a channel's statement with the payments. used means that the channel had orders or refunds that day.
func (s *Closer) reconcile(ctx context.Context, c *settings.Settings, name string, day time.Time, early, used bool) (result reconciled, err error) {
	result.At = s.Store.Clock()
	cut, err := s.cutOf(c, name, day)
	if err != nil {
		return result, err
	}
	current, err := s.beginAttempt(ctx, history.Statement{Channel: name, Day: day.Format("20060102")})
	if err != nil {
		return result, err
	}
	defer func() { err = current.end(ctx, result.At, cut, err) }()
	found, err := s.compare(ctx, current.Statement, day, early, used)
	if err != nil {
		return result, err
	}
	if len(found.findings) > maxCasesPerDay || len(found.readings) > maxRecorded {
		return result, fmt.Errorf("there are more than %d differences; check the statement and its mapping", maxCasesPerDay)
	}
	work := recording{attempt: current, compared: found, early: early}
	if work.reviewer, err = s.newReviewer(ctx, c); err != nil {
		return result, err
	}
	if err := current.beginChanges(ctx); err != nil {
		return result, err
	}
	err = work.run(ctx)
	result.Matched = found.matched
	work.count(&result)
	if bad := found.unreadable; err == nil && len(bad) > 0 {
		err = fmt.Errorf("%d of the statement's lines are unreadable, such as line %d: %s", len(bad), bad[0].Line, bad[0].Text)
	}
	return result, err
}

// compared is the result of reading a statement.
type compared struct {
	findings []recon.Finding
	// readings are by the id of a payment, which may not exist.
	readings map[string]*history.Reading
	matched  int64
	// unreadable are the findings about such lines.
	unreadable []recon.Finding
}

// compare changes nothing.
func (s *Closer) compare(ctx context.Context, statement history.Statement, day time.Time, early, used bool) (none compared, err error) {
	name := statement.Channel
	if s.Channels[name] == nil || s.Mappings[name] == nil {
		return none, errors.New("the channel is missing from this process's channels file")
	}
	dir, err := os.MkdirTemp("", "lockstep-day-end-*")
	if err != nil {
		return none, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	files, err := s.statement(ctx, name, day, dir, early, used)
	isEmpty := errors.Is(err, channel.ErrEmptyDay)
	if err != nil && !isEmpty {
		return none, fmt.Errorf("download the statement: %w", err)
	}
	lines, err := s.lineFilterFor(ctx, statement, day)
	if err != nil {
		return none, err
	}
	if isEmpty {
		findings, err := s.allMissing(ctx, name, day)
		return compared{findings: findings, readings: lines.finish(findings)}, err
	}
	orders, err := os.CreateTemp(dir, "orders-*.csv")
	if err != nil {
		return none, err
	}
	if err := errors.Join(s.Payments.WriteOrders(ctx, orders, name, day), orders.Close()); err != nil {
		return none, fmt.Errorf("write the orders to compare: %w", err)
	}
	result, err := ordercheck.Compare(ctx, s.Mappings[name], files, statement.Day, early, ordercheck.Source{File: orders.Name(), Zone: "UTC", Observe: lines.observe})
	if err != nil {
		return none, err
	}
	unreadable := slices.DeleteFunc(slices.Clone(result.Findings), func(f recon.Finding) bool { return f.Class != recon.BadLine })
	return compared{findings: result.Findings, readings: lines.finish(result.Findings), matched: result.Run.Matched, unreadable: unreadable}, nil
}

// lineFilterFor catches up once more, so that it finds every history that was committed before the attempt began.
func (s *Closer) lineFilterFor(ctx context.Context, statement history.Statement, day time.Time) (*lineFilter, error) {
	from, _ := gateway.Around(day)
	if err := s.Store.CatchUp(ctx, store.KindPayment, from); err != nil {
		return nil, err
	}
	withHistory, err := s.Payments.WithHistory(ctx, day)
	if err != nil {
		return nil, fmt.Errorf("find the payments that have a history: %w", err)
	}
	return newLineFilter(statement, withHistory), nil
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
