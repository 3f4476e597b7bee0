package replicated_test

import (
	"context"
	"database/sql"
	"net/http"
	"strings"
	"testing"
)

func TestEveryColumnOfAPostingChangesItsSum(t *testing.T) {
	withHistory(t, func(t *testing.T, east, _ *site) {
		east.do("paid", 100, "try", "confirm")
		sums := func() string {
			return east.ok(http.MethodGet, "/lockstep/holds?sums=true&posted_from=0&before=9000000000000", "")
		}
		for _, change := range []string{"checksum = 7", "gid = 'x'", "branch_id = 'x'", "account = 'x'", "amount = 101", "currency = 'x'", "debit = NOT debit", "handler = 'x'",
			"payload = 'x'", "risk_epoch = 7", "changed_ms = changed_ms + 1", "state = 'voided'"} {
			before := sums()
			if east.exec("UPDATE lockstep_entry SET " + change); sums() == before {
				t.Errorf("%s has left the sums at %s", change, before)
			}
		}
	})
}

func TestScreeningDecodesOnlyTheRowsWhoseTextDiffers(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		table, decoded, texts := east.table(), 0, map[string]string{}
		read := table.Read
		table.Read = func(ctx context.Context, tx *sql.Tx, id string) (credits, error) {
			decoded++
			return read(ctx, tx, id)
		}
		table.ReadEncoded = func(context.Context, *sql.DB, string, string) (map[string]string, error) { return texts, nil }
		east.startWith(table)
		screen := func(text string, wantSuspect, wantDecoded bool) {
			t.Helper()
			texts[ann], decoded = text, 0
			answer := east.ok("POST", "/lockstep/check", `{"screen":true}`)
			if strings.Contains(answer, ann) != wantSuspect || decoded > 0 != wantDecoded || !strings.Contains(answer, `"screened":1`) {
				t.Errorf("with the text %q, %d rows were decoded and the answer is %s", text, decoded, answer)
			}
		}
		const intact = `{"Free":1000,"Held":0,"Spent":0,"Tier":""}`
		screen(intact, false, false)
		screen(" "+intact, false, true)
		east.exec("UPDATE credits SET free = 7")
		screen(strings.Replace(intact, "1000", "7", 1), true, true)
		east.exec("UPDATE credits SET free = 1000")
		east.exec("UPDATE lockstep_account SET checksum = 1")
		screen(intact, true, false)
	})
}
