package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
)

// book is the document beside a merchant's counters. Each settlement replaces it, so two cannot close the same postings.
type book struct {
	LastCycle string `json:"last_cycle"`
}

// settlement is a merchant's result of one cycle. A cycle is named by its last business day.
type settlement struct {
	ID       string    `json:"id"`
	Merchant string    `json:"merchant"`
	Cycle    string    `json:"cycle"`
	Previous string    `json:"previous_cycle,omitempty"`
	Created  time.Time `json:"created"`
	books.Statement
	Notices notices `json:"notifications"`
}

func (st *settlement) due(time.Time) time.Time { return st.Notices.due() }

type settlementRequest struct {
	Cycle    string `json:"cycle"`
	Merchant string `json:"merchant"`
	// Early permits today's cycle. The rest of the day is then settled with the next cycle.
	Early bool `json:"early"`
	// AcceptDoubt settles Merchant although its book is in doubt or lacks entries; see checkBook and bookCycle.
	AcceptDoubt bool `json:"accept_doubt"`
	// overdue means that the next cycle has ended too. A merchant with unbooked entries then counts as in doubt, so that it delays no other.
	overdue bool
}

// settlements is the answer to a settlementRequest.
type settlements struct {
	Settlements []*settlement     `json:"settlements"`
	Failed      map[string]string `json:"failed,omitempty"`
	// InDoubt lists the failed merchants whose books need an operator.
	InDoubt []string `json:"in_doubt,omitempty"`
}

func checkDay(field, day string) error {
	if _, err := time.Parse(time.DateOnly, day); err != nil {
		return invalid(field, "it must be a day such as 2026-11-20")
	}
	return nil
}

// settleAll settles one merchant or all. One merchant's failure does not stop the others.
func (s *Service) settleAll(ctx context.Context, in settlementRequest) (none jsonapi.WithStatus, err error) {
	if err := checkDay("cycle", in.Cycle); err != nil {
		return none, err
	}
	if in.AcceptDoubt && in.Merchant == "" {
		return none, invalid("accept_doubt", "it requires merchant")
	}
	c, err := s.currentSettings(ctx)
	if err := cmp.Or(err, s.checkStores(ctx)); err != nil {
		return none, err
	}
	if today := c.day(s.now()); in.Cycle > today || in.Cycle == today && !in.Early {
		return none, refused("cycle_open", "cycle", "it is %s in %s, so the day has not ended; early: true settles today so far", today, c.Zone)
	}
	if in.Merchant != "" && s.Balances != nil {
		in.Merchant = merchantID(in.Merchant)
	}
	unbooked, err := s.bookCycle(ctx, c, in)
	if err != nil {
		return none, err
	}
	merchants := []string{in.Merchant}
	if in.Merchant == "" {
		merchants, err = s.merchantIDs(ctx)
	} else {
		_, err = s.getMerchant(ctx, in.Merchant)
	}
	if err != nil {
		return none, err
	}
	result := settlements{Settlements: []*settlement{}, Failed: map[string]string{}}
	status := http.StatusOK
	for _, id := range merchants {
		st, err := s.settle(ctx, id, in, unbooked[id])
		if err == nil {
			result.Settlements = append(result.Settlements, st)
			continue
		}
		result.Failed[id] = err.Error()
		if errors.Is(err, errBookInDoubt) {
			result.InDoubt = append(result.InDoubt, id)
		}
		if status = max(status, http.StatusConflict); !errors.Is(err, errLaterCycle) && !errors.Is(err, errBookInDoubt) {
			status = http.StatusServiceUnavailable
		}
	}
	return withStatus(status, result), nil
}

func (s *Service) merchantIDs(ctx context.Context) (ids []string, err error) {
	err = s.store.Scan(ctx, "kind = ? AND updated_ms > 0 ORDER BY id", []any{kindMerchant}, func(account string, _ store.Account) error {
		_, _, id := store.Split(account)
		ids = append(ids, id)
		return nil
	})
	return ids, err
}

var errLaterCycle = errors.New("a later cycle is already settled, and it includes this day")

// settle pays a merchant for a cycle, or returns the existing settlement. unbooked has the cycle's entries that the book lacks.
func (s *Service) settle(ctx context.Context, merchant string, in settlementRequest, unbooked []string) (st *settlement, err error) {
	cycle := in.Cycle
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	ids := []string{bookAccount(merchant), settlementAccount(merchant, cycle)}
	err = retry(ctx, func() error {
		accounts, err := s.store.Read(ctx, ids...)
		if err != nil {
			return err
		}
		if st, err = decode[*settlement](accounts[1]); err != nil || st != nil {
			return err
		}
		head, err := decode[book](accounts[0])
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
			if in.overdue {
				cause = errBookInDoubt
			}
			return fmt.Errorf("%w: %d payments or refunds of this cycle are not booked yet, such as %s; nothing was settled; "+
				"see lockstep region status and repeat the request, or set accept_doubt to leave them to a later cycle", cause, len(unbooked), unbooked[0])
		}
		st = &settlement{ID: merchant + ":" + cycle, Merchant: merchant, Cycle: cycle, Previous: head.LastCycle, Created: s.clock()}
		head.LastCycle = cycle
		closing := s.write(ids[0], accounts[0], head)
		st.Statement, closing.Add = books.Settle(accounts[0].Counters, cycle)
		st.Notices.add(event{ID: st.ID, Type: "settlement.completed", Merchant: merchant, Cycle: cycle}, st.Created)
		return s.store.Commit(ctx, closing, s.write(ids[1], accounts[1], st))
	})
	return st, err
}

func (s *Service) notifySettlement(ctx context.Context, account string, a store.Account) error {
	st, err := decode[*settlement](a)
	if err != nil {
		return err
	}
	sent, err := s.deliver(ctx, st.Notices)
	if err != nil || len(sent) == 0 {
		return err
	}
	st.Notices.merge(sent)
	return s.store.Commit(ctx, s.write(account, a, st))
}
