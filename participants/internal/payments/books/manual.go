package books

import (
	"cmp"
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file posts what is no payment or refund: deposits, withdrawals, transfers, adjustments and the opening balance.

// Manual is the part of such an entry that its message lacks.
type Manual struct {
	accounting.Author
	Legs []accounting.Leg `json:"legs,omitempty"`
	// Line is empty unless the entry is on a merchant's statement.
	Line accounting.Line `json:"line,omitzero"`
	Rate string          `json:"rate,omitempty"`
	// ChannelNo is the number in the statement of an adjustment's case.
	ChannelNo string `json:"channel_no,omitempty"`
	// Case is the id of that case, if it was about the bank's statement.
	Case string `json:"case,omitempty"`
}

// fundingEntry moves an amount from an account to the buyers.
func fundingEntry(m messages.Message, from string, amount int64, author accounting.Author) entry {
	m.Merchant = accounting.PlatformID // A receiver may verify the signature with this field.
	posting := accounting.Counters{}
	posting.Post([]accounting.Leg{{Account: from, Currency: m.Currency, Amount: -amount}, {Account: accounting.Buyers, Currency: m.Currency, Amount: amount}})
	return entry{Message: m, posting: posting, manual: &Manual{Author: author, Legs: posting.Legs()}}
}

func transferEntry(e core.Entry) entry {
	t := e.Transfer
	m := messages.Message{Buyer: t.Buyer, To: t.To, Number: t.Number, AtMS: t.AtMS, Event: messages.Event{ID: t.ID, Type: "balance." + t.Type, Amount: e.Amount, Currency: e.Currency}}
	return fundingEntry(m, accounting.Bank, e.ToBuyers(), accounting.Author{By: t.Author.By, Reason: t.Author.Reason, At: time.UnixMilli(t.AtMS).UTC()})
}

// Draft is a book as its home had it. Its changes commit only if no batch or settlement has been written since.
type Draft struct {
	keeper *Keeper
	ledger ledger
}

// Draft reads the book of a merchant or of the platform.
func (s *Keeper) Draft(ctx context.Context, id string) (*Draft, error) {
	stored, err := s.Store.Read(ctx, store.BookAccount(id))
	if err != nil {
		return nil, err
	}
	d := &Draft{keeper: s, ledger: ledger{id: id}}
	return d, cmp.Or(checkBook(stored[0], true), d.ledger.open(stored[0]))
}

// Balances returns an account's balances by currency.
func (d *Draft) Balances(account string) map[string]int64 {
	return accounting.Counters(d.ledger.account.Counters).Balances()[account]
}

// Post returns the changes that add a batch with one entry. The caller's transaction must ensure that it is posted once.
func (d *Draft) Post(ctx context.Context, m messages.Message, posting accounting.Counters, manual Manual) ([]store.Change, error) {
	return d.batch(ctx, []entry{{Message: m, posting: posting, manual: &manual}})
}

func (d *Draft) batch(ctx context.Context, entries []entry) ([]store.Change, error) {
	c, settingsErr := d.keeper.Settings.Current(ctx)
	m, merchantErr := d.keeper.Settings.Merchant(ctx, d.ledger.id)
	if err := cmp.Or(settingsErr, merchantErr); err != nil {
		return nil, err
	}
	l := d.ledger
	l.entries = entries
	return d.keeper.nextBatch(c, m, &l), nil
}
