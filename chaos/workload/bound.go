package workload

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// probeLimit bounds one call that is made after the load.
const probeLimit = time.Minute

// Bound is Unreleased for the first participant, with nothing spent.
func Bound(ctx context.Context, d *proc.Deployment, balances map[string]int64) (map[string]string, error) {
	return Unreleased(ctx, d, d.Members()[0], balances, nil)
}

// Unreleased finds the accounts that still have funds on hold after every transaction has ended, with the participant's answers.
// It holds each whole balance and releases it. spent is each account's committed debits.
//
// A refusal may be due to a spending limit instead. The limit is then measured on a new account, and each account must be able
// to hold its unspent part.
func Unreleased(ctx context.Context, d *proc.Deployment, m *proc.Member, balances, spent map[string]int64) (map[string]string, error) {
	h := &holder{lane: lane{Load: &Load{d: d}}, member: m}
	refused, most := map[string]string{}, int64(0)
	for _, account := range slices.Sorted(maps.Keys(balances)) {
		if answer := h.hold(ctx, account, balances[account]); answer != "" {
			refused[account] = answer
			most = max(most, balances[account]+spent[account])
		}
	}
	if len(refused) == 0 || h.err != nil {
		return refused, h.err
	}
	limit := h.limit(ctx, most)
	if limit == 0 {
		return refused, h.err
	}
	for account := range refused {
		refused[account] = h.hold(ctx, account, min(balances[account], limit-spent[account]))
	}
	maps.DeleteFunc(refused, func(_, answer string) bool { return answer == "" })
	return refused, h.err
}

// holder holds and releases funds. It does nothing after its first error.
type holder struct {
	lane
	member *proc.Member
	err    error
}

// limit returns the largest amount below balance that a new account can hold repeatedly, or 0 if there is no such limit.
func (h *holder) limit(ctx context.Context, balance int64) int64 {
	account := h.d.SpareID("control", 0)
	h.err = h.d.OpenAt(ctx, h.member, account, balance)
	if h.hold(ctx, account, balance) == "" {
		return 0
	}
	accepted, refused := int64(0), balance
	for refused-accepted > 1 {
		if amount := (accepted + refused) / 2; h.hold(ctx, account, amount) == "" {
			accepted = amount
		} else {
			refused = amount
		}
	}
	if h.hold(ctx, account, accepted) != "" { // Its cancels do not restore the limit.
		return 0
	}
	return accepted
}

// hold makes a try and cancels it. It returns the participant's answer if the try was not accepted.
func (h *holder) hold(ctx context.Context, account string, amount int64) (refusal string) {
	if amount <= 0 || h.err != nil {
		return ""
	}
	status, body, err := h.tryAndCancel(ctx, moneyLeg(h.d, h.member, "pay", account, amount), nil)
	if err != nil {
		h.err = fmt.Errorf("hold %d of %s: %w", amount, account, err)
	}
	if err != nil || status == http.StatusOK {
		return ""
	}
	return fmt.Sprintf("a try of %d was answered %d %s", amount, status, body)
}

// tryAndCancel calls meanwhile between the two, unless it is nil.
func (h *holder) tryAndCancel(ctx context.Context, l leg, meanwhile func()) (status int, body string, err error) {
	c, err := client.Dial(h.d.Regions[h.home(l.account)].GRPC[0])
	if err != nil {
		return 0, "", err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*probeLimit)
	defer cancel()
	tx := client.Tx{Gid: "{" + l.account + "}whole-" + rand.Text(), Branches: []client.Branch{l.branch()},
		Options: client.Options{Timeout: 2 * probeLimit, RetryInterval: 100 * time.Millisecond}}
	tx.Branches[0].Try = ""
	if _, err := c.Begin(ctx, tx); err != nil {
		return 0, "", err
	}
	untilAnswered(ctx, func() int {
		status, body = h.answer(ctx, tx.Gid, l)
		return status
	})
	if meanwhile != nil {
		meanwhile()
	}
	_, err = c.Abort(ctx, tx.Gid, "the suite only checked that the funds are free", client.Finished)
	if status == 0 {
		err = errors.Join(err, errors.New("the try got no answer: "+body))
	}
	return status, body, err
}

// untilAnswered repeats a call, for at most probeLimit, while it gets no answer or is told to come again.
func untilAnswered(ctx context.Context, call func() (status int)) {
	again := []int{0, http.StatusMisdirectedRequest, http.StatusServiceUnavailable}
	for end := time.Now().Add(probeLimit); slices.Contains(again, call()) && ctx.Err() == nil && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
}
