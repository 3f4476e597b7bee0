package dayend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file compares the bank's statements with the books, and keeps the cases about them. No payout waits for it.

const (
	// judgedDays is for how long cases are opened and ended. matchedDays also covers the counterparts of the oldest of those.
	judgedDays, matchedDays = 45, 75
	// listedWithin is how many statements may follow a posting's own before it counts as missing.
	listedWithin = 3
)

// bankComparison is one comparison of the recent statements with the recent postings.
type bankComparison struct {
	*Closer
	settings *settings.Settings
	began    time.Time
	today    time.Time
	// ended is the day whose Items are wanted, or empty.
	ended string
}

func (s *Closer) newBankComparison(c *settings.Settings) (*bankComparison, error) {
	today, err := time.Parse(time.DateOnly, c.Day(s.Store.Now()))
	return &bankComparison{Closer: s, settings: c, began: s.Store.Clock(), today: today}, err
}

// compareBank reads a day's statement again, and those of the week before that were missing. It returns nil without a mapping.
func (s *Closer) compareBank(ctx context.Context, c *settings.Settings, day time.Time) *reconciled {
	if s.Bank == nil {
		return nil
	}
	result := &reconciled{At: s.Store.Clock()}
	b, err := s.newBankComparison(c)
	if err == nil {
		b.ended = day.Format(time.DateOnly)
		err = b.refresh(ctx, day)
		err = errors.Join(err, b.match(ctx, result))
	}
	if err != nil {
		result.Error = fmt.Sprintf("%.500s", err)
	}
	return result
}

// ReviewBank updates the cases after an operator has recorded a movement of the bank.
func (s *Closer) ReviewBank(ctx context.Context) error {
	if s.Bank == nil {
		return nil
	}
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return err
	}
	b, err := s.newBankComparison(c)
	if err != nil {
		return err
	}
	return b.match(ctx, &reconciled{})
}

func (b *bankComparison) statements() bankStatements { return bankStatements{b.Store, b.Bank} }

func (b *bankComparison) refresh(ctx context.Context, last time.Time) (failures error) {
	first := last.AddDate(0, 0, -comparedAhead)
	heads, err := b.statements().stored(ctx, first, last)
	if err != nil {
		return err
	}
	started, _ := b.Started()
	for day := first; !day.After(last); day = day.AddDate(0, 0, 1) {
		name := day.Format(time.DateOnly)
		_, isStored := heads[name]
		if isStored && day.Before(last) || !b.Bank.HasFile(day) || name < b.settings.Day(started) {
			continue
		}
		if err := b.statements().refresh(ctx, name); err != nil {
			failures = errors.Join(failures, fmt.Errorf("the statement of %s: %w", name, err))
		}
	}
	return failures
}

func (b *bankComparison) match(ctx context.Context, result *reconciled) error {
	open, err := b.listCases(ctx, b.Bank.Channel, "", false, -1) // A case that opens later may be about a statement that is not read here.
	if err != nil {
		return fmt.Errorf("read the open cases: %w", err)
	}
	from := b.today.AddDate(0, 0, -matchedDays)
	heads, err := b.statements().stored(ctx, from, b.today)
	if err != nil {
		return fmt.Errorf("read the bank's statements: %w", err)
	}
	days := slices.Sorted(maps.Keys(heads))
	var lines []history.Transfer
	for _, day := range days {
		own, err := b.statements().lines(ctx, day, heads[day])
		if err != nil {
			return err
		}
		for _, l := range own {
			l.Case = bankCaseID(recon.Short, l)
			lines = append(lines, l)
		}
	}
	postings, err := b.postings(ctx, from, lines)
	if err != nil {
		return fmt.Errorf("read the postings: %w", err)
	}
	if postings, err = b.withoutExpired(ctx, postings, lines, from); err != nil {
		return err
	}
	if _, hasStatement := heads[b.ended]; hasStatement {
		result.Items = history.BankItems(lines, postings, max(days[0], b.today.AddDate(0, 0, -judgedDays).Format(time.DateOnly)), b.ended)
	}
	unposted, unlisted := history.MatchBank(lines, postings)
	result.Matched = int64(len(lines) - len(unposted))
	var findings []recon.Finding
	for _, t := range unposted {
		findings = append(findings, b.finding(recon.Short, t, "in the bank's statement but not in the books"))
	}
	for _, t := range unlisted {
		isOverdue := len(days) > listedWithin && days[0] <= t.Day && t.Day < days[len(days)-listedWithin]
		if hasLostItsLine := t.Ends != ""; hasLostItsLine || isOverdue && !t.IsOptional {
			findings = append(findings, b.finding(recon.Long, t, "in the books but not in the bank's statements"))
		}
	}
	return b.storeFindings(ctx, findings, open, result)
}

// postings returns the payouts, the recorded movements, and the deposits and withdrawals. Those that no line names are summed by day.
// The oldest is first.
func (b *bankComparison) postings(ctx context.Context, from time.Time, lines []history.Transfer) (all []history.Transfer, _ error) {
	if err := b.Store.CatchUp(ctx, store.KindBook, 1); err != nil {
		return nil, err
	}
	isNamed := map[string]bool{}
	for _, l := range lines {
		isNamed[l.Reference] = true
	}
	unnamed := map[history.Transfer]int64{}
	add := func(e accounting.Entry) {
		for _, l := range e.Legs {
			t := history.Transfer{
				Reference: cmp.Or(e.ChannelNo, e.Number), Amount: -l.Amount, Currency: l.Currency, AtMS: e.PostedMS,
				Name: e.ID, Day: b.settings.Day(time.UnixMilli(e.PostedMS)), IsOptional: strings.HasPrefix(e.Type, "balance."),
				Ends: e.Case, Party: fmt.Sprint(settings.MerchantID(e.Merchant), " ", e.Buyer, " ", e.Channel()),
			}
			t.Case = bankCaseID(recon.Long, t)
			switch {
			case l.Account != accounting.Bank && l.Account != accounting.Payouts:
			case t.IsOptional && !isNamed[t.Reference]:
				unnamed[history.Transfer{Currency: t.Currency, Day: t.Day, IsOptional: true}] += t.Amount
			default:
				all = append(all, t)
			}
		}
	}
	args := []any{store.KindSettlement, store.KindBatch, from.UnixMilli(), `%legs%`}
	err := b.Store.Scan(ctx, "kind IN (?, ?) AND updated_ms >= ? AND state LIKE ? ORDER BY created_ms, id", args, func(id string, a store.Account) error {
		if kind, _, _ := store.Split(id); kind == store.KindSettlement {
			st, err := store.Decode[books.Settlement](a)
			add(accounting.Entry{ID: st.ID, Merchant: st.Merchant, Number: st.ID, PostedMS: st.Created.UnixMilli(), Legs: st.Legs})
			return err
		}
		batch, err := store.Decode[books.Batch](a)
		for _, e := range batch.Entries(a.CreatedMS) {
			add(e)
		}
		return err
	})
	for t, sum := range unnamed {
		t.Amount = sum
		all = append(all, t)
	}
	return all, err
}

// withoutExpired drops the postings for cases whose lines are too old to be matched.
func (b *bankComparison) withoutExpired(ctx context.Context, postings, lines []history.Transfer, from time.Time) (kept []history.Transfer, _ error) {
	isMatched := map[string]bool{"": true}
	for _, t := range slices.Concat(lines, postings) {
		isMatched[t.Case] = true
	}
	for _, t := range postings {
		if !isMatched[t.Ends] {
			c, err := b.loadCase(ctx, t.Ends)
			if err != nil {
				return nil, fmt.Errorf("read the case of %s: %w", t.Name, err)
			}
			if c.Day < from.Format("20060102") {
				continue
			}
		}
		kept = append(kept, t)
	}
	return kept, nil
}

func bankCaseID(class recon.Class, t history.Transfer) string {
	return gateway.CasePrefix + store.Hash(t.Day, fmt.Sprint("bank ", class, " ", t.Currency, " ", t.Name))
}

func (b *bankComparison) finding(class recon.Class, t history.Transfer, text string) recon.Finding {
	f := recon.Finding{
		ID: t.Case, Channel: b.Bank.Channel, Kind: channelfile.Bill,
		Day: compactDay(t.Day), Class: class, Status: recon.StatusOpen, Key: t.Reference, Text: text + ": " + channelfile.Money(t.Amount, t.Currency),
	}
	row := func(amount int64) *recon.Row {
		return &recon.Row{Key: t.Reference, Amount: max(amount, -amount), Outgoing: amount < 0, Currency: t.Currency, State: channelfile.Paid, AtMS: t.AtMS}
	}
	switch {
	case t.Posted != 0:
		f.Class, f.Ours, f.Theirs = recon.AmountDiffers, row(t.Posted), row(t.Posted+t.Amount)
		f.Text = fmt.Sprintf("ours %s, the bank's %s", channelfile.Money(t.Posted, t.Currency), channelfile.Money(t.Posted+t.Amount, t.Currency))
	case class == recon.Short:
		f.Theirs = row(t.Amount)
	default:
		f.Ours = row(t.Amount)
	}
	f.Correction, _ = gateway.CorrectionOf(&f)
	return f
}

func (b *bankComparison) storeFindings(ctx context.Context, findings, open []recon.Finding, result *reconciled) error {
	oldest := b.today.AddDate(0, 0, -judgedDays).Format("20060102")
	findings = slices.DeleteFunc(findings, func(f recon.Finding) bool { return f.Day < oldest })
	if len(findings) > maxCasesPerDay {
		return fmt.Errorf("there are more than %d differences; check the statements and their mapping", maxCasesPerDay)
	}
	standing := map[string]bool{}
	for _, f := range findings {
		stored, err := b.storeCase(ctx, f, func(old *dayCase) bool { // This comparison may have missed a later adjustment.
			return old.Status == recon.StatusEnded && (strings.HasPrefix(old.Outcome, closedPrefix) || old.EndedMS > b.began.UnixMilli())
		})
		if err != nil {
			return fmt.Errorf("store the case of %.80q: %w", f.Key, err)
		}
		if standing[f.ID] = true; stored.Status == recon.StatusOpen {
			result.Cases++
		}
	}
	for _, f := range open {
		if f.Day < oldest || standing[f.ID] {
			continue
		}
		if _, err := b.endCase(ctx, f.ID, byDayEnd, "the bank's statements and the books now agree on it"); err != nil {
			return fmt.Errorf("end case %s: %w", f.ID, err)
		}
		result.Resolved++
	}
	return nil
}
