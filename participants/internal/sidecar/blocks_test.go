package sidecar

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/region/history"
)

// neighbours are two sidecars in one database, whose account 1 has come to this region by a failover.
func neighbours(t *testing.T, create testdb.Create) (cards, stock *regions) {
	d := newDatabase(t, create)
	var both [2]*regions
	for i, table := range []string{"cards", "stock"} {
		s, err := d.start(strings.Replace(cardFile, "cards", table, 1), Options{CreateTables: true})
		must(t, err)
		s.want("POST /accounts", `{"id":"1","row":{"balance":100}}`, 204, "")
		both[i] = &regions{t: t}
		both[i].sites[0].Store(s)
		both[i].gids.Store(int64(100 * i))
	}
	for _, r := range both {
		r.east().want("POST /lockstep/adopt?forced=true&at_risk=allow", fmt.Sprintf(`{"slots":[{"slot":%d,"epoch":%d}]}`, barrier.SlotOf("1"), promotedEpoch), 200, "")
	}
	return both[0], both[1]
}

const promotedEpoch = 202

// answers sends a call for account 1 in the epoch of neighbours.
func (r *regions) answers(b step, op string, status int) {
	r.t.Helper()
	r.east().want(callRoute(b.gid, b.name, op), b.payload, status, "", fmt.Sprint("Lockstep-Slot: ", barrier.SlotOf(b.gid)), fmt.Sprint("Lockstep-Epoch: ", promotedEpoch),
		fmt.Sprint("Lockstep-Account-Slot: ", barrier.SlotOf("1")), fmt.Sprint("Lockstep-Account-Epoch: ", promotedEpoch))
}

func (r *regions) tries(name string, status int) {
	r.t.Helper()
	r.answers(r.step(name, "1", 1), "try", status)
}

func (r *regions) order(do, cause string, status int) {
	r.t.Helper()
	r.east().want("POST /lockstep/repair", fmt.Sprintf(`{"do":%q,"account":"1","cause":%q}`, do, cause), status, "",
		fmt.Sprint("Lockstep-Account-Slot: ", barrier.SlotOf("1")), fmt.Sprint("Lockstep-Account-Epoch: ", promotedEpoch))
}

func (r *regions) lacks(b step) {
	r.t.Helper()
	r.east().want("POST /lockstep/blocks", fmt.Sprintf(`{"slot":%d,"epoch":%d,"gid":%q,"branch":"1","path":"/debit/apply","payload":%q,"cause":"branch lost"}`,
		barrier.SlotOf("1"), promotedEpoch, b.gid, base64.StdEncoding.EncodeToString([]byte(b.payload))), 200, "")
}

func TestABlockStopsOnlyItsOwnTable(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		cards, stock := neighbours(t, create)
		lost := cards.step("debit", "1", 5)
		cards.lacks(lost)
		cards.tries("debit", 425)
		stock.tries("debit", 200)
		cards.east().want("GET /lockstep/blocks", "", 200, `"cause":"branch lost"`)
		stock.east().want("GET /lockstep/blocks", "", 200, `"accounts":null`)
		cards.answers(lost, "apply", 200)
		cards.tries("debit", 200)

		cards.order("block", "wrong", 200)
		stock.order("block", "wrong", 200)
		cards.order("unblock", "", 200)
		cards.tries("debit", 200)
		stock.tries("debit", 425)
		stock.order("unblock", "", 200)

		// An older release has stored this one.
		rows := cards.east().participant.Barrier().Table()
		schema := rows[:strings.LastIndex(rows, ".")+1]
		cards.east().exec(fmt.Sprintf("INSERT INTO %slockstep_blocked VALUES (%d, '1', '', '', FALSE, 'old')", schema, barrier.SlotOf("1")))
		cards.tries("debit", 425)
		stock.tries("debit", 425)
		stock.order("unblock", "", 200)

		unregistered := cards.step("debit", "1", 5)
		cards.lacks(unregistered)
		stock.lacks(unregistered)
		cards.tries("debit", 425)
		stock.tries("debit", 425)
	})
}

func TestADamagedAccountTakesNoTryAndNoRead(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		cards, stock := neighbours(t, create)
		cards.lacks(cards.step("debit", "1", 5))
		cards.order("block", history.HomeWasBlocked, 200)
		cards.tries("credit", 200)
		cards.east().want("GET /accounts/1", "", 200, "100")

		cards.order("isolate", "wrong", 400)
		cards.order("isolate", history.DamagedAtRejoin+strings.Repeat("é", 700), 200)
		cards.east().want("GET /lockstep/blocks", "", 200, history.DamagedAtRejoin)
		cards.tries("credit", 425)
		cards.east().want("GET /accounts/1", "", 503, "")
		cards.answers(cards.step("credit", "1", 5), "apply", 200)
		stock.tries("credit", 200)
		stock.east().want("GET /accounts/1", "", 200, "100")

		cards.order("unblock", "", 200)
		cards.east().want("GET /accounts/1", "", 200, "105")
	})
}

func TestAnAccountThatLacksACommitIsNotReadAsCurrent(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		const listHolds = "Lockstep-List-Holds: true"
		cards, stock := neighbours(t, create)
		lost := cards.step("debit", "1", 5)
		cards.lacks(lost)
		cards.east().want("POST /lockstep/read", `["1"]`, 200, "[]", listHolds)
		cards.east().want("POST /lockstep/read", `["1"]`, 200, "100")
		stock.east().want("POST /lockstep/read", `["1"]`, 200, "100", listHolds)
		cards.answers(lost, "apply", 200)
		cards.east().want("POST /lockstep/read", `["1"]`, 200, "95", listHolds)
	})
}

func TestADamagedRecordStopsNoCopyOfDefinitions(t *testing.T) {
	r := adoptedRegions(t, testdb.SQLite, cardFile, cardRows, cardTable)
	r.west().exec("UPDATE lockstep_account SET checksum = 0 WHERE id = '1'")
	contains(t, deliver(r.east(), r.west()), `"failed":{},"refused":null`)
	page := r.east().send("GET /lockstep/definitions/all", "").Body.String()
	r.west().want("POST /lockstep/definitions?exact=true", page, 200, `"failed":{"1":`)
}
