package dev

import (
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

const customerFile = `version: "1"
table: wallets
id: id
account_field: wallet
columns:
  balance: {min: 0}
  mail: {type: text, nullable: true}
branches:
  send: {payload: [amount], try: {balance: -payload.amount}}
  receive: {payload: [amount], confirm: {balance: payload.amount}}
`

// startCustomers is startWallets for a table with a unique e-mail.
func startCustomers(t *testing.T) walletRun {
	r := startSidecars(t, customerFile, "wallets")
	for _, region := range devRegions {
		r.runSQL(region, "CREATE UNIQUE INDEX one_mail ON wallets (mail)")
	}
	return r
}

// runSQL returns the text that a statement selects, if any.
func (r walletRun) runSQL(region, statement string) (selected string) {
	r.t.Helper()
	db, err := sql.Open("sqlite", r.dev.defaultFile(service{Name: r.participant}, region)+"?_pragma=busy_timeout(20000)")
	noError(r.t, err)
	if err = db.QueryRowContext(r.t.Context(), statement).Scan(&selected); errors.Is(err, sql.ErrNoRows) {
		err = nil
	}
	noError(r.t, errors.Join(err, db.Close()))
	return selected
}

// post repeats a request until a region's sidecar acknowledges it.
func (r walletRun) post(region, path, body string) {
	r.t.Helper()
	r.await("POST /accounts"+path+body, func() string {
		if status, answer := r.Send(r.t.Context(), http.MethodPost, r.dev.endpoint(region, "service wallets")+"/accounts"+path, []byte(body)); status/100 != 2 {
			return fmt.Sprint(status, answer)
		}
		return ""
	})
}

func (r walletRun) awaitStatus(texts ...string) {
	r.t.Helper()
	r.await(fmt.Sprintf("status has %q", texts), func() string {
		status, err := r.operate("region", "status")
		for _, text := range texts {
			if !strings.Contains(status, text) {
				return fmt.Sprint(status, err)
			}
		}
		return ""
	})
}

func (r walletRun) loseEastUnattended(eraseDisks bool) {
	r.Use("west")
	_, err := Ask(r.t.Context(), r.dir, Request{Region: "east", EraseDisks: eraseDisks})
	noError(r.t, err)
}

// mustPayInWest repeats a payment that meets a moving slot.
func (r walletRun) mustPayInWest(key, from, to string, amount int) {
	r.t.Helper()
	r.await("payment "+key, func() string {
		if isCommitted, answer := r.payIn("west", key, from, to, amount); !isCommitted {
			return answer
		}
		return ""
	})
}

func TestCollidingAndDeletedRowsKeepNoRegionOut(t *testing.T) {
	t.Parallel()
	r := startCustomers(t)
	for _, id := range []string{"bob", "gone", "kept"} {
		r.post("east", "", fmt.Sprintf(`{"id":%q,"row":{}}`, id))
	}
	r.post("east", "/gone/close", "")
	r.post("east", "/kept/close", "")
	for _, region := range devRegions {
		r.await("the closing is in "+region, func() string {
			return r.runSQL(region, `SELECT record FROM lockstep_account WHERE id = 'gone' AND record NOT LIKE '%"closed":true%'`)
		})
		r.runSQL(region, "DELETE FROM wallets WHERE id = 'gone'")
	}

	// A trigger stands in for the delay with which each of two concurrent openings reaches the other region.
	owns := map[string]string{"east": "ann", "west": "eve"}
	for region, id := range owns {
		r.runSQL(region, fmt.Sprintf("CREATE TRIGGER late BEFORE INSERT ON wallets WHEN NEW.id <> '%s' BEGIN SELECT RAISE(ABORT, 'late'); END", id))
	}
	for region, id := range owns {
		r.post(region, "", fmt.Sprintf(`{"id":%q,"row":{"balance":50,"mail":"ann@example.com"}}`, id))
	}
	for region := range owns {
		r.runSQL(region, "DROP TRIGGER late")
	}
	r.awaitStatus("survives a region: partly", "stay usable: wallets/ann", "stay usable: wallets/eve", "in the unique index on mail; close one")
	r.mustPayInWest("before", "eve", "bob", 20)

	r.loseEastUnattended(true)
	r.mustPayInWest("away", "ann", "bob", 50) // West has no row of ann.
	r.returnEast()
	if rows := r.runSQL("east", "SELECT group_concat(id, ' ' ORDER BY id) FROM wallets"); rows != "ann bob eve kept" { // Its new table has no index.
		t.Errorf("east has the rows %s", rows)
	}
	r.post("west", "/ann/close", "")
	r.awaitStatus("survives a region: yes")
	r.wantBalance("bob", 70)
}

func TestADamagedAccountIsBlockedAloneAtARejoin(t *testing.T) {
	t.Parallel()
	r := startCustomers(t)
	r.post("east", "", `{"id":"bob","row":{"balance":100}}`)

	// East has two rows that it never adopted. One has the e-mail of a new account, and the other has the id of one.
	r.loseEastUnattended(false)
	r.runSQL("east", "INSERT INTO wallets VALUES ('ann', 5, 'ann@example.com'), ('dan', 7000, NULL)")
	r.post("west", "", `{"id":"eve","row":{"balance":50,"mail":"ann@example.com"}}`)
	r.post("west", "", `{"id":"dan","row":{"balance":10}}`)
	r.mustPayInWest("away", "eve", "dan", 20)
	r.returnEast()
	r.awaitStatus("survives a region: partly", "damaged accounts: wallets/ann; wallets/dan", "stay usable: wallets/eve", `collides with the row of account "ann"`)
	r.mustPayInWest("back", "dan", "eve", 30)
	r.mustPayInWest("spend", "eve", "bob", 60)

	r.await("a scan compares the transactions that wait only for dan", func() string {
		if scan, err := r.operate("drift", "run", "--settle", "0s"); !strings.Contains(scan, "; 0 in flight") {
			return fmt.Sprint(scan, err)
		}
		return ""
	})

	r.runSQL("east", "DELETE FROM wallets WHERE id IN ('ann', 'dan')")
	r.await("the repairs have ended the blocks", func() string {
		scan, scanErr := r.operate("drift", "run")
		repairs, err := r.operate("drift", "apply")
		if status, _ := r.operate("region", "status"); !strings.Contains(status, "survives a region: yes") {
			return fmt.Sprint(scan, scanErr, repairs, err, status)
		}
		return ""
	})
	r.awaitTables(map[string]int{"bob": 160, "dan": 0, "eve": 0})
}
