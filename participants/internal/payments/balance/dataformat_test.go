package balance

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/region/format"
)

func (f *fixture) text(query string, args ...any) (text string) {
	f.t.Helper()
	must(f.t, f.service.db.QueryRow(query, args...).Scan(&text))
	return text
}

func (f *fixture) mend(body string) string { return f.want("POST /lockstep/mend", body, 200, "") }

func (f *fixture) restart() {
	p := branch.New(f.service.participant.Barrier(), branch.Options{})
	f.t.Cleanup(p.Close)
	var err error
	f.service, err = New(f.t.Context(), Options{Format: format.Shop}, "payments", p, f, slog.New(slog.DiscardHandler))
	must(f.t, err)
	f.handler = f.service.Handler()
}

func TestEachDataFormatIsWrittenOnlyAfterItsMark(t *testing.T) {
	f := newFixture(t)
	f.want("GET /lockstep/probe", "", 200, `"format":3`)
	f.want("POST /lockstep/format", `{"version":4}`, 400, "does not offer")
	for _, c := range []struct {
		version, markers string
		copiesInRecord   int
	}{{"1", "1 1", 2}, {"2", "2 1", 2}, {"3", "3 2", 0}} {
		if c.version != "1" {
			f.twice("POST /lockstep/format", `{"version":`+c.version+`}`, 200, "")
		}
		f.restart()
		f.format = core.StampFormat
		f.want(pay, order(c.version, "ann", 100), 200, "")
		const marker = "SELECT version FROM lockstep_format WHERE name = ?"
		markers := f.text(marker, "shop") + " " + f.text(marker, "replicated")
		record := f.text("SELECT record FROM lockstep_account WHERE id = ?", core.OrderID("shop", c.version))
		if markers != c.markers || strings.Count(record, "order_no") != c.copiesInRecord {
			t.Errorf("format %s has the markers %s and the record %s", c.version, markers, record)
		}
	}
	f.want(pay, order("1", "ann", 100), 200, `"paid"`, key1)
	f.counted(300, 0, 7)
}

func TestStampedOrderSurvivesTheLossOfItsCopies(t *testing.T) {
	const (
		alterRow    = "UPDATE shop_account SET state = replace(state, ':100', ':900') WHERE kind = 'order';"
		deleteRow   = "DELETE FROM shop_account WHERE kind = 'order';"
		alterEntry  = "UPDATE lockstep_entry SET payload = replace(payload, ':100', ':900') WHERE account LIKE 'order%';"
		deleteEntry = "DELETE FROM lockstep_entry WHERE account LIKE 'order%';"
	)
	for damage, finding := range map[string]string{
		alterRow: `"want"`, deleteRow: `"want"`, alterRow + alterEntry: `"unrecorded"`, deleteRow + deleteEntry: `"unrecorded"`,
	} {
		f, id := newFixture(t), core.OrderID("shop", "1")
		paid := f.want(pay, order("1", "ann", 100), 200, "", key1)
		const row = "SELECT state FROM shop_account WHERE kind = 'order'"
		before, source := f.text(row), f.mend(`{"do":"export","account":"`+id+`"}`)
		_, err := f.service.db.Exec(damage)
		must(t, err)
		f.want("GET /lockstep/check", "", 200, finding)

		repair := `{"do":"row","account":"` + id + `"}`
		state, _, err := f.service.accounts.Read(t.Context(), id)
		if finding == `"unrecorded"` {
			repair = `{"do":"import","account":"` + id + `","source":` + source + `}`
			if err == nil {
				t.Errorf("after %s the order reads as %s", damage, core.Encode(state))
			}
		} else if string(core.Encode(state)) != before {
			t.Errorf("after %s the order reads as %s (%v)", damage, core.Encode(state), err)
		}
		f.mend(repair)
		if got := f.text(row); got != before {
			t.Errorf("after %s the repair wrote %s, want %s", damage, got, before)
		}
		f.want(pay, order("1", "ann", 100), 200, paid, key1)
		f.counted(100, 0, 9)
	}
}
