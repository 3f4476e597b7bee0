package balance

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

func TestATimeoutIsNotARefusal(t *testing.T) {
	f := newFixture(t)
	f.onPayments(timeOut, 3)
	f.twice(pay, order("1", "ann", 1000), 200, `-3"`, key1)
	f.onPayments(timeOut, core.MaxAttempts)
	for range core.MaxAttempts {
		f.send(pay, order("2", "bob", 1), noWait)
	}
	f.twice(pay, order("2", "bob", 1), 422, "timed_out")
	f.counted(1000, 0, 9)
}

func TestALostAnswerIsChargedOnce(t *testing.T) {
	f := newFixture(t)
	f.onPayments(loseAnswer, 2)
	if text := f.want(pay, order("1", "ann", 100), 503, "region east", key1); strings.Contains(text, "127.0.0.1") {
		t.Errorf("an internal address: %s", text)
	}
	f.want(pay, order("abandoned", "ann", 100), 503, "in_doubt")
	f.twice(pay, order("1", "ann", 100), 200, "decided_ms", key2)
	f.settle()
	f.want(get("abandoned"), "", 200, "decided_ms")
	clear(f.states) // The coordinator has forgotten the transactions.
	f.want(pay, order("1", "ann", 100), 200, "", key1)
	f.counted(200, 0, 8)
}

func TestAnAcceptedPaymentEndsWithoutItsClient(t *testing.T) {
	f := newFixture(t)
	f.onPayments(stall, -1)
	for no, amount := range map[string]int{"paid": 100, "reversed": 10, "refused": 5000} {
		f.want(pay, order(no, "ann", amount), 202, "processing")
		f.want(get(no), "", 200, "processing")
	}
	f.want(pay, order("paid", "bob", 100), 503, "in_doubt", noWait)
	f.want(reverse, reversal("reversed", "v"), 202, "processing")
	f.inject = nil
	f.settle()
	f.want(get("paid"), "", 200, `"state":"paid"`)
	f.want(get("refused"), "", 200, "insufficient_funds")
	f.counted(110, 10, 8)
}

func TestAnUnavailableRegionIsNamedAndNothingStarts(t *testing.T) {
	f := newFixture(t)
	f.want(pay, order("paid", "ann", 100), 200, "", key1)
	before := len(f.states)
	for _, owner := range []string{"ann", "book", "shop"} {
		f.edit = func(v *client.AccountValue) {
			if strings.Contains(v.Account, owner) || refPattern.MatchString(v.Account) {
				v.Region, v.Value, v.Error = "west", nil, "connection refused"
			}
		}
		f.want(pay, order("new", "ann", 100), 503, "region west is the home of")
		f.want(get("unknown"), "", 503, "region west")
		f.want(pay, order("paid", "ann", 100), 200, "", key1)
		f.want(get("paid"), "", 200, "")
	}
	f.edit = func(v *client.AccountValue) { v.FailedRegion = "west" }
	f.want(pay, order("new", "ann", 5000), 503, "insufficient_funds")
	f.edit = func(v *client.AccountValue) { v.FailedRegion, v.Blocked = "west", true }
	f.want(pay, order("new", "ann", 100), 503, "at-risk")
	if len(f.states) != before {
		t.Errorf("%d transactions were started", len(f.states)-before)
	}
}

func TestARepeatNamesTheUnavailableHomeIfTheModeCannotBeRead(t *testing.T) {
	f := newFixture(t)
	f.want(pay, order("1", "ann", 100), 200, "", key1)
	f.edit = func(v *client.AccountValue) { v.Region, v.Value, v.Error = "west", nil, "connection refused" }
	f.want(pay, order("1", "ann", 100), 200, "", key1)

	_, err := f.service.db.ExecContext(t.Context(), "ALTER TABLE lockstep_definition RENAME TO unreadable")
	must(t, err)
	f.want(pay, order("1", "ann", 100), 503, "region west is the home of", key1)
	f.want(get("1"), "", 503, "region west is the home of")
}

// Two regions accept conflicting requests, as after a failover. Their commits then reach replicas in random orders.
func TestReplicasConvergeAndASecondChargeIsRefunded(t *testing.T) {
	east, west := newFixture(t), newFixture(t)
	for buyer, f := range map[string]*fixture{"ann": east, "bob": west} {
		f.want(pay, order("same", "ann", 100), 200, "", key1)
		f.want(pay, order("different", buyer, 200), 200, "")
	}
	west.want(refunds("different"), refundBody("r", 30), 200, "")
	all := append(east.commits, west.commits...)
	var first string
	for seed := range uint64(4) {
		replica := emptyFixture(t)
		for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(all)) {
			must(t, replica.call(all[i], branch.OpApply))
		}
		state := replica.want("GET /state", "", 200, "second charge") + replica.want("GET /v1/payments", "", 200, "")
		if seed == 0 {
			first = state
		} else if state != first {
			t.Errorf("seed %d:\n%s\nwant\n%s", seed, state, first)
		}
		replica.settle()
		replica.counted(500, 230, 8)
		replica.want("GET /state", "", 200, `[{"id":"ann","points":1},{"id":"bob","points":2}]`)
		replica.want(get("different"), "", 200, `"buyer":"bob"`)
		replica.want(get("different"), "", 200, `"refunded":30,`)
	}
}

func TestASecondChargeThatKeepsItsStockIsReported(t *testing.T) {
	replica := emptyFixture(t)
	for buyer, f := range map[string]*fixture{"ann": newFixture(t), "bob": newFixture(t)} {
		f.want(pay, order("1", buyer, 200), 200, "")
		f.want(refunds("1"), refundBody(buyer, 200), 200, "")
		for _, tx := range f.commits {
			must(t, replica.call(tx, branch.OpApply))
		}
	}
	replica.settle()
	replica.want("GET /state", "", 200, "keeps 2 points")
}

func TestARefundedSecondChargeWithoutItemsIsNoFault(t *testing.T) {
	for amount, refundedByClient := range map[int]bool{200: false, 50: true} { // 50 earns no point.
		replica := emptyFixture(t)
		for buyer, f := range map[string]*fixture{"ann": newFixture(t), "bob": newFixture(t)} {
			f.want(pay, fmt.Sprintf(`{"merchant":"shop","order_no":"1","buyer":%q,"amount":%d}`, buyer, amount), 200, "")
			if refundedByClient {
				f.want(refunds("1"), refundBody(buyer, amount), 200, "")
			}
			for _, tx := range f.commits {
				must(t, replica.call(tx, branch.OpApply))
			}
		}
		replica.settle()
		replica.want("GET /state", "", 200, `"faults":[]`)
	}
}

func TestEveryAlteredColumnIsReportedAndRepaired(t *testing.T) {
	f := newFixture(t)
	paid := f.want(pay, order("1", "ann", 100), 200, "")
	id := core.OrderID("shop", "1")
	rows, err := f.service.db.Query("SELECT * FROM " + Table)
	must(t, err)
	columns, err := rows.Columns()
	must(t, err)
	must(t, rows.Close())
	for _, column := range append(columns[1:], columns[0]) {
		_, err := f.service.db.Exec("UPDATE "+Table+" SET "+column+" = 7 WHERE id = ?", id)
		must(t, err)
		f.want("GET /lockstep/check", "", 200, `"want"`)
		f.want(pay, order("1", "ann", 100), 200, paid)
		f.want("POST /lockstep/mend", `{"do":"row","account":"`+id+`"}`, 200, "")
		if report := f.want("GET /lockstep/check", "", 200, ""); strings.Contains(report, `"want"`) {
			t.Errorf("%s was not repaired: %s", column, report)
		}
	}
}

// Another gid or payload for the same request would make a retry after an upgrade a second transaction.
func TestTransactionsAreStable(t *testing.T) {
	f := newFixture(t)
	f.want(pay, order("1", "ann", 100), 200, "")
	f.want(reverse, reversal("1", "v"), 200, "")
	f.want("POST /v1/orders", `{"merchant":"shop","order_no":"2","items":[{"sku":"book","n":1}]}`, 200, "")
	f.want(cancel("2"), "", 200, "")
	f.want("POST /accounts/deposits", `{"kind":"buyer","id":"ann","deposit_no":"d","amount":5}`, 204, "")
	var all []string
	for _, tx := range f.commits {
		for _, b := range tx.Branches {
			if !strings.Contains(string(b.Payload), `"receipt"`) { // Receipts contain times.
				all = append(all, tx.Gid, b.ID, b.Account, b.Try, string(b.Payload))
			}
		}
	}
	if got, want := core.Digest(all), "b3eea2db8a09cb78b08c2a0c8e59c871"; got != want {
		t.Errorf("the digest is %s, want %s:\n%s", got, want, strings.Join(all, "\n"))
	}
}

func TestPermanentChangesWaitForRecovery(t *testing.T) {
	f := newFixture(t)
	f.want(pay, order("all", "ann", 1000), 200, "")
	f.want("POST /v1/orders", `{"merchant":"shop","order_no":"r","items":[{"sku":"book","n":1}]}`, 200, "")
	f.edit = func(v *client.AccountValue) { v.FailedRegion = "west" }
	f.want(cancel("r"), "", 503, "region west")
	f.want("POST /accounts/status", `{"kind":"buyer","id":"ann","status":"closed"}`, 503, "region west")
	f.want("POST /accounts/status", `{"kind":"buyer","id":"ann","status":"frozen"}`, 204, "")
}

// The failed region's changes were not replicated, so the survivor accepted ones that conflict with them.
func TestUnreplicatedConflictsAreRepairedOrReported(t *testing.T) {
	failed, survivor := newFixture(t), newFixture(t)
	for amount, f := range map[int]*fixture{30: failed, 40: survivor} {
		f.want(pay, order("all", "ann", 1000), 200, "")
		f.want(pay, order("some", "bob", 100), 200, "")
		f.want(refunds("some"), refundBody("twice", amount), 200, "")
		f.want("POST /accounts/deposits", fmt.Sprintf(`{"kind":"buyer","id":"bob","deposit_no":"d","amount":%d}`, amount), 204, "")
		f.want("POST /v1/orders", `{"merchant":"shop","order_no":"r","items":[{"sku":"book","n":1}]}`, 200, "")
	}
	failed.want(cancel("r"), "", 200, "")
	survivor.want(pay, `{"merchant":"shop","order_no":"r","buyer":"bob","amount":1,"order":"`+payment.OrderID("shop", "r")+`"}`, 200, "")
	failed.want("POST /accounts/status", `{"kind":"buyer","id":"ann","status":"closed"}`, 204, "")
	survivor.want(refunds("all"), refundBody("r", 5), 200, "")

	for _, tx := range failed.commits {
		must(t, survivor.call(tx, branch.OpApply))
	}
	survivor.settle()
	for _, text := range []string{`"free":7,"held":0,"sold":3`, "refund number twice", "deposit number", "ann is closed with a balance of 5 minor units of CNY"} {
		survivor.want("GET /state", "", 200, text)
	}
	survivor.want("POST /accounts/status", `{"kind":"buyer","id":"ann","status":"open"}`, 204, "")
	survivor.want(pay, order("rest", "ann", 5), 200, "")
}
