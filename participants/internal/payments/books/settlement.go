package books

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
	"github.com/lockstep-tx/lockstep/participants/mutant"
)

// book is the document beside a merchant's counters. Each settlement replaces it, so two cannot close the same postings.
type book struct {
	LastCycle string `json:"last_cycle"`
	// Hold is set while payouts are held. It requires the balances' data format 6.
	Hold *accounting.Author `json:"hold,omitempty"`
}

// Settlement is a merchant's result of one cycle. A cycle is named by its last business day.
type Settlement struct {
	ID       string `json:"id"`
	Merchant string `json:"merchant"`
	// MerchantName is the merchant's own id, which differs from Merchant if that is an alias. Only answers have it.
	MerchantName string    `json:"merchant_name,omitempty"`
	Cycle        string    `json:"cycle"`
	Previous     string    `json:"previous_cycle,omitempty"`
	Created      time.Time `json:"created"`
	accounting.Statement
	Notices messages.Notices `json:"notifications"`
}

// Due returns when its next notice is due.
func (st *Settlement) Due(time.Time) time.Time { return st.Notices.Due() }

// SettlementRequest is the body of POST /settlements. Without a Merchant it settles all.
type SettlementRequest struct {
	Cycle    string `json:"cycle"`
	Merchant string `json:"merchant"`
	// Early permits today's cycle. The rest of the day is then settled with the next cycle.
	Early bool `json:"early"`
	// AcceptDoubt settles Merchant although its book is in doubt or lacks entries; see checkBook and bookCycle.
	AcceptDoubt bool `json:"accept_doubt"`
	// Waiver says why uncompared and unconfirmed payments may be paid out. It goes into the audit trail with By and Reason.
	Waiver string `json:"waiver"`
	Reason string `json:"reason"`
	By     string `json:"-"`
	// Overdue means that the next cycle has ended too. A merchant with unbooked entries then counts as in doubt, so that it delays no other.
	Overdue bool `json:"-"`

	// bookedOnly leaves today's channel postings that are in no batch to the next cycle; see cut.go.
	bookedOnly bool
}

// CheckTexts validates the waiver and the reason.
func (in SettlementRequest) CheckTexts() error {
	if in.Waiver != "" && strings.TrimSpace(in.Waiver) == "" {
		return problem.Invalid("waiver", "it must say why uncompared payments may be paid out")
	}
	return cmp.Or(problem.CheckText("waiver", in.Waiver, 0, trail.MaxReason), problem.CheckText("reason", in.Reason, 0, trail.MaxReason))
}

// Settlements is the answer to a SettlementRequest.
type Settlements struct {
	Settlements []*Settlement     `json:"settlements"`
	Failed      map[string]string `json:"failed,omitempty"`
	// InDoubt lists the failed merchants whose books need an operator.
	InDoubt []string `json:"in_doubt,omitempty"`
	// Uncompared lists the statements for which failed merchants wait.
	Uncompared []Gap `json:"uncompared,omitempty"`
	// Warning says that uncompared payments were settled without a waiver.
	Warning string `json:"warning,omitempty"`
}

// SettleAll settles one merchant or all. One merchant's failure does not stop the others.
func (s *Keeper) SettleAll(ctx context.Context, in SettlementRequest) (none jsonapi.WithStatus, err error) {
	if err := cmp.Or(problem.CheckDay("cycle", in.Cycle), in.CheckTexts()); err != nil {
		return none, err
	}
	if in.AcceptDoubt && in.Merchant == "" {
		return none, problem.Invalid("accept_doubt", "it requires merchant")
	}
	c, err := s.Settings.Current(ctx)
	if err := cmp.Or(err, s.CheckStores(ctx)); err != nil {
		return none, err
	}
	if today := c.Day(s.Store.Now()); in.Cycle > today || in.Cycle == today && !in.Early {
		return none, problem.Refused("cycle_open", "cycle", "it is %s in %s, so the day has not ended; early: true settles today so far", today, c.Zone)
	}
	in.bookedOnly = in.Cycle == c.Day(s.Store.Now()) && !in.AcceptDoubt && s.hasRecentPayments(ctx)
	unbooked, err := s.bookCycle(ctx, c, in)
	if err != nil {
		return none, err
	}
	merchants := []string{in.Merchant}
	if in.Merchant == "" {
		merchants, err = s.merchantIDs(ctx)
	} else {
		_, err = s.Settings.FetchMerchant(ctx, in.Merchant)
	}
	if err != nil {
		return none, err
	}
	return s.settleEach(ctx, c, merchants, in, unbooked), nil
}

func (s *Keeper) settleEach(ctx context.Context, c *settings.Settings, merchants []string, in SettlementRequest, unbooked map[string][]string) jsonapi.WithStatus {
	var findGap FindGap
	if s.Comparisons != nil {
		findGap = s.Comparisons(c)
	}
	unwaived := uncompared{}
	result := Settlements{Settlements: []*Settlement{}, Failed: map[string]string{}}
	status := http.StatusOK
	for _, id := range merchants {
		st, gaps, err := s.settle(ctx, id, in, unbooked[id], &comparison{Keeper: s, zone: c, findGap: findGap})
		for gap, n := range gaps {
			if err == nil && in.Waiver == "" {
				unwaived[gap] += n
			} else if errors.Is(err, errUncompared) && !slices.Contains(result.Uncompared, gap) {
				result.Uncompared = append(result.Uncompared, gap)
			}
		}
		if err == nil {
			err = s.addName(ctx, st)
		}
		if err == nil {
			result.Settlements = append(result.Settlements, st)
			continue
		}
		result.Failed[id] = err.Error()
		if errors.Is(err, errBookInDoubt) {
			result.InDoubt = append(result.InDoubt, id)
		}
		if status = max(status, http.StatusConflict); !errors.Is(err, errLaterCycle) && !errors.Is(err, errBookInDoubt) && !errors.Is(err, errUncompared) {
			status = http.StatusServiceUnavailable
		}
	}
	if len(unwaived) > 0 {
		result.Warning = fmt.Sprintf("settled without a waiver, although %v; the setting require_reconciliation refuses that", unwaived)
		s.Log.Warn(result.Warning, "cycle", in.Cycle, "by", in.By)
	}
	return problem.WithStatus(status, result)
}

// hasRecentPayments reports whether this region has every channel payment that another has acknowledged. bookCycle then books them all,
// so that only concurrent ones are left out of an early settlement. Otherwise it takes all that the book has.
func (s *Keeper) hasRecentPayments(ctx context.Context) bool {
	const recent, patience = time.Minute, 5 * time.Second
	if _, isBooking, _ := s.Since(ctx); !isBooking { // bookCycle reports the error.
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := s.CatchUp(ctx, store.KindPayment, s.Store.Now().Add(-recent).UnixMilli())
	if err != nil {
		s.Log.Warn("an early settlement cannot record which concurrent payments it includes", "err", err)
	}
	return err == nil
}

func (s *Keeper) addName(ctx context.Context, st *Settlement) error {
	m, err := s.Settings.Merchant(ctx, st.Merchant)
	st.MerchantName = m.BalanceID(st.Merchant)
	return err
}

// closable returns the part of a book that a settlement may close, and the counters that record its cut.
func closable(book accounting.Counters, in SettlementRequest) (_, cut accounting.Counters) {
	cut = accounting.Counters{counterHasCut: 1, counterBatches: book[counterBatches]}
	if !in.bookedOnly || book[counterTracked] != book[counterBatches] {
		return book, cut
	}
	booked, known := book.WithoutUnbooked(in.Cycle)
	if known {
		cut[counterBookedOnly] = 1
	}
	return booked, cut
}

func (s *Keeper) merchantIDs(ctx context.Context) (ids []string, err error) {
	err = s.Store.Scan(ctx, "kind = ? AND updated_ms > 0 ORDER BY id", []any{store.KindMerchant}, func(account string, _ store.Account) error {
		_, _, id := store.Split(account)
		ids = append(ids, id)
		return nil
	})
	return ids, err
}

var errLaterCycle = errors.New("a later cycle is already settled, and it includes this day")

// settle pays a merchant for a cycle, or returns the existing settlement. unbooked has the cycle's entries that the book lacks.
func (s *Keeper) settle(ctx context.Context, merchant string, in SettlementRequest, unbooked []string, compared *comparison) (st *Settlement, gaps uncompared, err error) {
	cycle := in.Cycle
	ctx, cancel := context.WithTimeout(ctx, store.RequestTimeout)
	defer cancel()
	ids := []string{store.BookAccount(merchant), store.SettlementAccount(merchant, cycle)}
	err = store.Retry(ctx, func() error {
		accounts, err := s.Store.Read(ctx, ids...)
		if err != nil {
			return err
		}
		if st, err = store.Decode[*Settlement](accounts[1]); err != nil || st != nil {
			return err
		}
		head, err := store.Decode[book](accounts[0])
		switch {
		case err != nil:
			return err
		case head.LastCycle == cycle, accounts[1].Pending > 0: // Its transaction is still being confirmed.
			return store.ErrConflict
		case head.LastCycle > cycle:
			return errLaterCycle
		}
		if err := checkBook(accounts[0], in.AcceptDoubt); err != nil {
			return err
		}
		if len(unbooked) > 0 && !in.AcceptDoubt {
			cause := store.ErrUnavailable
			if in.Overdue {
				cause = errBookInDoubt
			}
			return fmt.Errorf("%w: %d payments or refunds of this cycle are not booked yet, such as %s; nothing was settled; "+
				"see lockstep region status and repeat the request, or set accept_doubt to leave them to a later cycle", cause, len(unbooked), unbooked[0])
		}
		st = &Settlement{ID: merchant + ":" + cycle, Merchant: merchant, Cycle: cycle, Previous: head.LastCycle, Created: s.Store.Clock()}
		held, holdsErr := holdsOf(head, accounts[0].Counters)
		most, limitChanges, err := s.payoutLimits(ctx, merchant)
		if err := cmp.Or(holdsErr, err); err != nil {
			return err
		}
		head.LastCycle, head.Hold = cycle, held.first()
		closing := s.Store.Write(ids[0], accounts[0], head)
		open, cut := closable(accounts[0].Counters, in)
		limits := accounting.Limits{IsHeld: len(held) > 0, Most: most}
		if compared.zone.RequireReconciliation && in.Waiver == "" {
			if limits.Withheld, err = s.withheld(ctx, compared.zone, st, open); err != nil {
				return err
			}
		}
		st.Statement, closing.Add = accounting.Settle(open, cycle, limits)
		if gaps, err = compared.check(ctx, st, open, cut); err != nil {
			return err
		}
		if err := s.requireSameWithheld(ctx, compared.zone, st, limits.Withheld); err != nil {
			return err
		}
		if in.Waiver == "" && gaps.needsWaiver(compared.zone) {
			return fmt.Errorf("%w: %v; nothing was settled; compare them with POST /day-end, or give a waiver", errUncompared, gaps)
		}
		st.Notices.Add(messages.Event{ID: st.ID, Type: TypeSettled, Merchant: merchant, Cycle: cycle}, st.Created)
		settled := s.Store.Write(ids[1], accounts[1], st)
		settled.Add = cut
		if len(st.Payouts) == 0 {
			return s.Store.Commit(ctx, closing, settled)
		}
		return s.Store.Commit(ctx, slices.Concat([]store.Change{closing}, trail.With(s.Store, settled, st.record(in, gaps)), limitChanges)...)
	})
	return st, gaps, err
}

func (s *Keeper) payoutLimits(ctx context.Context, merchant string) (most func(currency string) int64, _ []store.Change, _ error) {
	if s.PayoutLimits == nil {
		return nil, nil, nil
	}
	return s.PayoutLimits(ctx, merchant)
}

// TypeSettled is the type of a settlement's notice, and of its record in the audit trail.
const TypeSettled = "settlement.completed"

func (st *Settlement) record(in SettlementRequest, gaps uncompared) accounting.Action {
	record := accounting.Action{
		ID: st.ID, Type: TypeSettled, Merchant: st.Merchant, Number: st.Cycle, Author: accounting.Author{By: in.By, Reason: cmp.Or(in.Reason, in.Waiver), At: st.Created},
		Old: accounting.Values{}, New: accounting.Values{},
	}
	for _, p := range st.Payouts {
		record.Old["owed."+p.Currency] = p.CarriedIn + p.Net
		record.New["owed."+p.Currency] = p.CarriedOut
	}
	if len(st.Payouts) == 1 {
		record.Amount, record.Currency = st.Payouts[0].Amount, st.Payouts[0].Currency
	}
	if len(gaps) > 0 {
		record.New["uncompared"] = gaps.String()
	}
	if len(gaps) > 0 || in.Waiver != "" {
		record.New["waiver"] = in.Waiver
	}
	if in.AcceptDoubt {
		record.New["accept_doubt"] = true
	}
	return record
}

// NotifySettlement sends a stored settlement's notices that are due.
func (s *Keeper) NotifySettlement(ctx context.Context, account string, a store.Account) error {
	st, err := store.Decode[*Settlement](a)
	if err != nil {
		return err
	}
	sent, err := s.Notify(ctx, st.Notices)
	if err != nil || len(sent) == 0 {
		return err
	}
	st.Notices.Merge(sent)
	return s.Store.Commit(ctx, s.Store.Write(account, a, st))
}

// Flag lists it for operators if a notice was abandoned.
func (st *Settlement) Flag() int64 { return st.Notices.Flag() }

var errBookInDoubt = errors.New("book_in_doubt")

// checkBook fails unless each version of a book was written exactly once. Two writes of one version may have booked the same payments.
func checkBook(book store.Account, acceptDoubt bool) error {
	switch {
	case book.Writes < book.Version:
		return fmt.Errorf("%w: the book's home has only %d of its %d versions", store.ErrUnavailable, book.Writes, book.Version)
	case book.Writes > book.Version && !acceptDoubt && !mutant.On(mutant.SettleBookInDoubt):
		return fmt.Errorf("%w: the book has %d writes but version %d, so it may count payments twice; nothing was settled; see docs/runbooks/participant-database.md",
			errBookInDoubt, book.Writes, book.Version)
	}
	return nil
}

// EditNotices changes only a settlement's notices.
func (s *Keeper) EditNotices(ctx context.Context, account string, edit func(messages.Notices) error) error {
	_, err := store.Update(ctx, s.Store, account, func(st *Settlement) error { return edit(st.Notices) })
	return err
}
