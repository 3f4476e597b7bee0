//go:build servers

package upgradetest

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

const deposit, stock = 100_000, 100

// Every amount is a different power of two times 100, so a total identifies the transfers that it includes.
const (
	finishedPayment = 100 << iota
	finishedTransfer
	openThenCommitted
	openThenAborted
	decidedTransfer
	processingPayment
	missingOrder
	afterRollback
)

const refund = 30

func TestUpgradeFinishesPayments(t *testing.T) {
	t.Parallel()
	for name, create := range map[string]func(*testing.T) databases{
		"SQLite":     sqliteDatabases,
		"PostgreSQL": func(t *testing.T) databases { return serverDatabases(t, "LOCKSTEP_TEST_POSTGRES_URL") },
		"MariaDB":    func(t *testing.T) databases { return serverDatabases(t, "LOCKSTEP_TEST_MYSQL_URL") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			upgradeFrom(t, pastReleases(t), func(t *testing.T, old, current release) { upgradePayments(t, old, current, create(t)) })
		})
	}
}

func upgradePayments(t *testing.T, baseline, current release, db databases) {
	coord := newCoordinator(t, "--journal-url", db.journal)
	s := newShop(t, db, coord)
	book := newReconBook(t, db, s)

	t.Log("baseline: finish some work and leave the rest open")
	baseline.start(t, coord.service, s.service)
	s.openAccounts(t)
	finished := s.transfer(finishedTransfer)
	finishedGid := coord.execute(t, finished)
	paid := s.pay(t, finishedPayment, payment.Paid)
	open := map[int]string{}
	for _, amount := range []int{openThenCommitted, openThenAborted, decidedTransfer} {
		tx := s.transfer(amount)
		open[amount] = coord.begin(t, tx)
		for _, b := range tx.Branches {
			try(t, open[amount], b)
		}
	}
	want := totals{spent: finishedPayment + finishedTransfer, held: openThenCommitted + openThenAborted + decidedTransfer, sold: 1, points: finishedPayment / 100}
	s.wantTotals(t, want)
	caseID := book.openCase(t, baseline)
	kill(s.service) // so that the next decision cannot be confirmed
	coord.commit(t, open[decidedTransfer], client.Decided)
	kill(coord.service) // so that the next payment cannot be decided
	baseline.start(t, s.service)
	s.pay(t, processingPayment, payment.Processing)
	s.wantTotals(t, want)

	t.Log("current: repeated requests change nothing, and the open work finishes")
	current.start(t, coord.service, s.service)
	if gid := coord.execute(t, finished); gid != finishedGid {
		t.Errorf("the idempotency key now gives gid %s, was %s", gid, finishedGid)
	}
	if again := s.pay(t, finishedPayment, payment.Paid); again.Gid != paid.Gid {
		t.Errorf("the repeated payment has gid %s, was %s", again.Gid, paid.Gid)
	}
	for _, b := range s.transfer(openThenCommitted).Branches {
		try(t, open[openThenCommitted], b)
	}
	coord.commit(t, open[openThenCommitted], client.Finished)
	coord.abort(t, open[openThenAborted])
	s.pay(t, processingPayment, payment.Paid)
	post(t, s.url+"/v1/payments/"+paid.ID+"/refunds", fmt.Sprintf(`{"refund_no":"1","amount":%d}`, refund))
	book.closeCase(t, current, caseID)
	want.spent += openThenCommitted + decidedTransfer + processingPayment + missingOrder
	want.points += (processingPayment + missingOrder) / 100
	want.held, want.sold, want.refunded = 0, 3, refund
	s.wantTotals(t, want)

	t.Log("rollback: the baseline runs on the marked stores")
	baseline.start(t, coord.service, s.service)
	coord.commit(t, open[decidedTransfer], client.Finished)
	coord.execute(t, s.transfer(afterRollback))
	want.spent += afterRollback
	s.wantTotals(t, want)
	wantText(t, baseline.run(t, 0, book.command("report", "--audit")...), caseID)

	t.Log("current: newer tables are refused")
	kill(coord.service, s.service)
	execSQL(t, db.payments, "UPDATE lockstep_format SET version = 99 WHERE name = 'payment'")
	current.refuses(t, "payment schema", s.argv...)
	current.refuses(t, "payment schema", book.withBooks("run", "--day", secondDay)...)
	execSQL(t, db.recon, "UPDATE lockstep_format SET version = 99 WHERE name = 'recon'")
	current.refuses(t, "reconciliation schema", book.command("cases")...)
	execSQL(t, db.journal, "INSERT INTO lockstep_journal_version VALUES (99, 0)")
	current.refuses(t, "the journal", coord.argv...)
}

// shop is the reference payment service with one buyer, one merchant and one article.
type shop struct {
	*service
	url string
	// merchant is random, which makes gids unique: all databases of a MariaDB server share one barrier table.
	merchant string
}

func newShop(t *testing.T, db databases, coord coordinator) shop {
	addr := freeAddr(t)
	argv := []string{"lockstep-participants", "serve", "--listen", addr, "--db", db.participants, "--coordinator", coord.grpc}
	return shop{service: &service{argv: argv, ready: "http://" + addr + "/healthz"}, url: "http://" + addr, merchant: rand.Text()}
}

func (s shop) openAccounts(t *testing.T) {
	post(t, s.url+"/accounts", fmt.Sprintf(`{"kind":"buyer","id":"ann","balance":%d}`, deposit))
	post(t, s.url+"/accounts", fmt.Sprintf(`{"kind":"merchant","id":%q}`, s.merchant))
	post(t, s.url+"/accounts", fmt.Sprintf(`{"kind":"article","id":"tea","balance":%d}`, stock))
}

func (s shop) transfer(amount int) client.Tx {
	return client.Tx{IdempotencyKey: fmt.Sprint(s.merchant, amount), Branches: []client.Branch{
		branch("buyer", s.url+"/buyer", "ann", amount), branch("merchant", s.url+"/merchant", s.merchant, amount),
	}}
}

// pay repeats a payment until it is in the wanted state. The amount is also its order number.
func (s shop) pay(t *testing.T, amount int, want payment.State) (p payment.Payment) {
	t.Helper()
	body := fmt.Sprintf(`{"merchant":%q,"order_no":"%d","buyer":"ann","amount":%[2]d,"currency":"CNY","items":[{"sku":"tea","n":1}]}`, s.merchant, amount)
	eventually(t, func(ctx context.Context) error {
		must(t, request(ctx, http.MethodPost, s.url+"/v1/payments", body, &p))
		if p.State != want {
			return fmt.Errorf("the payment of %d is %s, want %s", amount, p.State, want)
		}
		return nil
	})
	return p
}

type totals struct{ spent, held, refunded, sold, points int }

// wantTotals waits until the buyer, the merchant, the inventory and the points all agree with want.
func (s shop) wantTotals(t *testing.T, want totals) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		var got struct {
			Buyer     struct{ Balance, Frozen int }
			Merchant  struct{ Posted, Pending, Refunded int }
			Inventory struct{ Articles [1]struct{ Free, Sold int } }
			Points    struct{ Points int }
			Faults    []string
		}
		must(t, request(ctx, http.MethodGet, s.url+"/state", "", &got))
		tea := got.Inventory.Articles[0]
		if (totals{got.Merchant.Posted, got.Merchant.Pending, got.Merchant.Refunded, tea.Sold, got.Points.Points}) != want ||
			got.Buyer.Balance != deposit-want.spent-want.held+want.refunded || got.Buyer.Frozen != want.held ||
			tea.Free != stock-want.sold || len(got.Faults) > 0 {
			return fmt.Errorf("state is %+v, want %+v", got, want)
		}
		return nil
	})
}
