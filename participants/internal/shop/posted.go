package shop

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// This file checks that the other branches of a logged commit are posted. They can be lost with a region's disks.

const undebitedPage = 500

// requireDebit fails unless the buyer's home has posted a payment. A refund would otherwise return money that was never taken.
func (r *request) requireDebit(ctx context.Context, charge event) error {
	buyer := r.view[charge.payer()]
	if charge.Imported || buyer.stale != nil {
		return buyer.stale
	}
	// The question has the gid's hash tag, so it goes to the buyer's home.
	values, err := r.coordinator.Read(ctx, &client.ReadRequest{Participant: r.name, Accounts: []string{charge.postedQuestion()}})
	switch {
	case err != nil || len(values) != 1:
		return coordinatorProblem("", err)
	case values[0].GetError() != "":
		return unavailable(values[0], "is the buyer's home")
	case string(values[0].GetValue()) != "false":
		return nil
	case buyer.Holds > 0: // Its confirm may be in flight.
		return errBusy
	}
	return inDoubt("the payment's debit of %s is not posted since a failover, so it cannot be refunded before lockstep region recover has completed it", charge.payer())
}

// postedQuestions names every branch of a transaction, in the order of its steps.
func (e event) postedQuestions() (questions []string) {
	for i, account := range e.accounts() {
		questions = append(questions, postedPrefix+e.Gid+" "+strconv.Itoa(i+1)+" "+account)
	}
	return questions
}

// awaitPosted waits until every live region has posted every branch of a commit.
func (r *request) awaitPosted(ctx context.Context, e event) error {
	request := &client.ReadRequest{Participant: r.name, Accounts: e.postedQuestions(), EveryRegion: true}
	accounts := map[string]string{}
	for i, account := range e.accounts() {
		accounts[request.Accounts[i]] = account
	}
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		values, err := r.coordinator.Read(ctx, request)
		if err != nil || len(values) == 0 {
			return coordinatorProblem("", err)
		}
		i := slices.IndexFunc(values, func(v *client.AccountValue) bool {
			return string(v.GetValue()) != "true" && !slices.ContainsFunc(values, func(other *client.AccountValue) bool { return other.GetFailedRegion() == v.GetRegion() })
		})
		if i < 0 {
			return nil
		}
		if v := values[i]; time.Until(r.waitUntil) < pause {
			return inDoubt("region %s has not posted transaction %s to %s (%s)", v.GetRegion(), e.Gid, accounts[v.GetAccount()], cmp.Or(withoutAddresses(v.GetError()), "it is missing"))
		}
		time.Sleep(pause)
	}
}

// undebited describes the first paid orders whose debit this region has not posted. It reads every order.
func (s *Service) undebited(ctx context.Context) (faults []string, _ error) {
	err := s.eachDatabase(func(database *Service) error {
		for after, n := "", undebitedPage; n == undebitedPage && len(faults) < maxFaultyAccounts; {
			var charges events
			var questions []string
			n = 0
			if err := database.scan(ctx, "kind = ? AND id > ? ORDER BY id LIMIT ?", []any{kindOrder, after, undebitedPage}, func(id string, order account) {
				after, n = id, n+1
				for _, e := range order.Events.where(func(e event) bool { return e.Pay != nil && !e.Imported }) {
					charges, questions = append(charges, e), append(questions, e.postedQuestion())
				}
			}); err != nil {
				return err
			}
			posted := map[string]any{}
			if _, err := s.answerPosted(ctx, questions, posted); err != nil {
				return err
			}
			for _, e := range charges.where(func(e event) bool { return posted[e.postedQuestion()] != true }) {
				_, ref, _ := splitID(e.Account)
				faults = append(faults, fmt.Sprintf("%s is paid, but its debit of %d from buyer %s is not posted; run lockstep region recover, or replay transaction %s of account %s",
					paymentPrefix+ref, e.Pay.Amount, e.Pay.Buyer, e.Gid, e.Account))
			}
		}
		return nil
	})
	return faults, err
}
