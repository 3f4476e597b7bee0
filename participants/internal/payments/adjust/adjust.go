// Package adjust posts operators' adjustments: chargebacks, and the differences that day end cannot book or reverse.
//
// An adjustment is one global transaction. It creates the document of its number, adds a batch to a book, and changes the payment,
// the case and the buyer that it concerns. That document can be created once, so a repeat in any region posts nothing more.
package adjust

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/dayend"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
)

// Service is safe for concurrent use.
type Service struct {
	Store    *store.Store
	Settings *settings.Source
	Books    *books.Keeper
	Payments *gateway.Service
	Balances *balance.Service
	Cases    *dayend.Closer
	// Merchant returns the id and the stored settings of a merchant that an operator names.
	Merchant func(ctx context.Context, name string) (string, *settings.Merchant, error)
}

// adjustment is the stored document and the answer. It never changes.
type adjustment struct {
	accounting.Action
	Request request          `json:"request"`
	Legs    []accounting.Leg `json:"legs"`
}

func idOf(number string) string { return "adj_" + store.Hash("adjustment", number) }

func accountOf(number string) string { return store.SharedAccount(store.KindAdjustment, idOf(number)) }

// Get serves GET /adjustments/{number}.
func (s *Service) Get(r *http.Request) (any, error) {
	made, _, err := store.Load[*adjustment](r.Context(), s.Store, accountOf(r.PathValue("number")))
	if err == nil && made == nil {
		err = problem.NotFound("adjustment", r.PathValue("number"))
	}
	return made, err
}

// Post serves POST /adjustments.
func (s *Service) Post(r *http.Request) (any, error) {
	in, decodeErr := jsonapi.Decode[request](r.Body)
	author, err := trail.AuthorOf(r, in.Reason, s.Store.Clock())
	if err := cmp.Or(decodeErr, in.normalize(), err); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), store.RequestTimeout)
	defer cancel()
	var made *adjustment
	err = store.Retry(ctx, func() (err error) {
		// The number is read after the plan. A refusal that a copy of this request has caused is then recognized as a repeat.
		p, refusal := s.plan(ctx, in, author)
		var stored store.Account
		switch made, stored, err = store.Load[*adjustment](ctx, s.Store, accountOf(in.Number)); {
		case err != nil:
			return err
		case made != nil && !in.repeats(made.Request):
			return problem.Conflict("duplicate_adjustment", "adjustment_no", "the number was used with another request; GET /adjustments/NUMBER shows it")
		case made != nil:
			return nil
		case stored.Pending > 0:
			return store.ErrConflict
		case refusal != nil:
			return refusal
		}
		made, err = s.commit(ctx, in, p)
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case in.movesBank():
		err = s.Cases.ReviewBank(ctx)
	case made.Payment != "":
		err = s.Cases.Review(ctx, made.Payment)
	}
	if err != nil {
		return nil, problem.Unavailable("the adjustment is posted, but the cases are not updated; repeat the request: %v", err)
	}
	return made, nil
}

// plan is an adjustment with everything that its transaction changes beside the book.
type plan struct {
	accounting.Adjustment
	record                  accounting.Action
	day, orderNo, channelNo string
	changes                 []store.Change
	branches                []client.Branch
	// settlement is books.Return.Settlement.
	settlement string
	// withheld is added to the book beside the posting.
	withheld accounting.Counters
}

func (s *Service) commit(ctx context.Context, in request, p *plan) (*adjustment, error) {
	posting, line, err := p.Posting(p.day)
	if err != nil || max(line.Gross, -line.Gross) > accounting.MaxAmount {
		return nil, problem.Invalid("amount", "at a rate of %s, it has more than 12 digits in %s", p.Terms.Rate, p.Terms.Currency)
	}
	if isListedSale := in.Case != "" && p.record.Payment == "" && line.Gross > 0; isListedSale && p.Fee > line.Gross {
		return nil, problem.Refused("adjustment_exceeds_payment", "fee", "the fee exceeds the %d that the case credits, in minor units of %s", line.Gross, p.Terms.Currency)
	}
	book, err := s.Books.Draft(ctx, cmp.Or(p.record.Merchant, accounting.PlatformID))
	if err != nil {
		return nil, err
	}
	if charged := book.Balances(accounting.Fees)[p.Terms.Currency]; p.Fee < 0 && charged+p.Fee < 0 {
		return nil, problem.Refused("adjustment_exceeds_payment", "fee", "%d of the merchant's booked fees can be returned, in minor units of %s", max(0, charged), p.Terms.Currency)
	}
	if err := admitRepayment(in, p, book); err != nil {
		return nil, err
	}
	if in.Type == typeReturnedPayout {
		returned := books.Return{Amount: in.Amount, Currency: p.Currency, IsListed: in.Case != "", Settlement: p.settlement}
		if err := book.ReturnPayout(ctx, posting, returned); err != nil {
			return nil, err
		}
	}
	posting.Add(p.withheld, 1)
	made := &adjustment{Action: p.record, Request: in, Legs: posting.Legs()}
	if isInThisBook := p.Account != accounting.Buyers && in.Type != typeRemittance; isInThisBook {
		name, before := p.Account+"."+p.Terms.Currency, book.Balances(p.Account)[p.Terms.Currency]
		made.Old[name] = before
		made.New[name] = before + posting.Balances()[p.Account][p.Terms.Currency]
	}
	m := messages.Message{
		Buyer: made.Buyer, Number: in.Number, AtMS: made.At.UnixMilli(), Fee: p.Fee, Gross: line.Gross, SettlementCurrency: line.SettlementCurrency,
		Event: messages.Event{ID: made.ID, Type: made.Type, Merchant: accounting.PlatformID, Payment: made.Payment, OrderNo: p.orderNo, Amount: p.Amount, Currency: p.Currency, Reason: made.Reason},
	}
	if in.movesBank() { // Receivers know only the other two types.
		m.Type = "adjustment." + typeCorrection
	}
	if made.Merchant != "" {
		merchant, err := s.Settings.Merchant(ctx, made.Merchant)
		if err != nil {
			return nil, err
		}
		m.Merchant = merchant.BalanceID(made.Merchant)
	}
	manual := books.Manual{Author: made.Author, Legs: made.Legs, Line: line, Rate: p.Terms.Rate, ChannelNo: fmt.Sprintf("%.200s", p.channelNo)}
	if in.movesBank() {
		manual.Case = in.Case
	}
	batch, err := book.Post(ctx, m, posting, manual)
	if err != nil {
		return nil, err
	}
	changes := slices.Concat([]store.Change{s.Store.Write(accountOf(in.Number), store.Account{}, made)}, p.changes, batch)
	if s.Store.Size(changes...) > store.MaxBytes-roomForBranches {
		return nil, problem.Refused("too_many_refunds", "payment", "the payment's record has no room for an adjustment; adjust its merchant instead")
	}
	return made, s.Store.CommitWith(ctx, map[string]string{"adjustment_no": in.Number}, p.branches, changes...)
}

// roomForBranches is enough for the branch at a buyer, in bytes.
const roomForBranches = 1 << 10

// Items returns what a stored adjustment lists.
func Items(account string, stored store.Account) ([]listing.Item, error) {
	a, err := store.Decode[*adjustment](stored)
	if a == nil || err != nil {
		return nil, err
	}
	items := []listing.Item{listing.ItemOf(account, a.Action)}
	if a.Buyer != "" {
		items = append(items, listing.Item{Account: account, Name: a.ID, AtMS: a.At.UnixMilli(), Class: listing.Moved, Buyer: a.Buyer, Movement: &listing.Movement{
			ID: a.ID, Type: "adjustment", Amount: a.Amount, Currency: a.Currency, At: a.At, Payment: a.Payment, Number: a.Number, By: a.By, Reason: a.Reason,
		}})
	}
	return items, nil
}
