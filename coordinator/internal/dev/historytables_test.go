package dev

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

const statementFile = `version: "1"
table: wallets
id: id
account_field: wallet
columns:
  balance: {min: 0}
history:
  statements: {amount: integer}
branches:
  send: {payload: [amount], try: {balance: -payload.amount}, append: {statements: {amount: -payload.amount}}}
  receive: {payload: [amount], confirm: {balance: payload.amount}, append: {statements: {amount: payload.amount}}}
`

func TestHistoryRowsSurviveAClosingAndARegionsDisks(t *testing.T) {
	t.Parallel()
	r := startSidecars(t, statementFile, "wallets")
	awaitStatements := func(region, want string) {
		t.Helper()
		r.await("the statements in "+region+" are "+want, func() string {
			if got := r.runSQL(region, "SELECT coalesce(group_concat(account || amount, ' ' ORDER BY amount), '') FROM statements"); got != want {
				return "they are " + got
			}
			return ""
		})
	}
	r.post("east", "", `{"id":"ann","row":{"balance":30}}`)
	r.post("east", "", `{"id":"eve","row":{}}`)
	r.mustPay("all", "ann", "eve", 30)
	r.post("east", "/ann/close", "")
	awaitStatements("west", "ann-30 eve30")

	r.runSQL("east", "INSERT INTO statements VALUES ('before the adoption', '1', 'eve', 7)")
	r.await("drift verify names the row", func() string {
		if out, err := r.operate("drift", "verify"); err == nil || !strings.Contains(fmt.Sprint(out, err), `"statements" in west lacks 1 rows`) {
			return fmt.Sprint(out, err)
		}
		return ""
	})
	status, answer := r.Send(t.Context(), http.MethodPost, r.dev.endpoint("east", "service wallets")+"/adoption", nil)
	if status != http.StatusOK || !strings.Contains(answer, `"history_rows":1,"complete":true`) {
		t.Fatalf("the adoption got %d %s", status, answer)
	}

	// A finding about history rows must not keep the region out.
	r.runSQL("east", "INSERT INTO statements VALUES ('only in east', '1', 'eve', 8)")
	if out, err := r.operate("drift", "verify"); err == nil {
		t.Fatal(out)
	}
	r.loseEastUnattended(true)
	r.awaitStatus("region east is out")
	r.returnEast()
	awaitStatements("east", "ann-30 eve7 eve30")
	if out, err := r.operate("drift", "verify"); err != nil {
		t.Errorf("%s: %v", out, err)
	}
}
