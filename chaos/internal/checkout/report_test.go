package checkout

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

func TestAWrongReportFails(t *testing.T) {
	const right = `{"balanced":true,"faults":[],"currencies":[{"currency":"CNY",
		"closing":{"channels":50,"bank":1000,"payouts":-30,"money":1020,"buyers":900,"merchants":120,"difference":0}}]}`
	want := Totals{Channels: 50, Bank: 1000, Payouts: -30, Buyers: 900, Merchants: 120}
	altered := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(right) }
	for name, test := range map[string]struct {
		status        int
		body, failure string
	}{
		"the right report":         {200, right, "<nil>"},
		"a missing leg":            {200, altered("900", "899"), "does not add up"},
		"a wrong sum":              {200, altered("1020", "1021"), "does not add up"},
		"a deposit posted twice":   {200, altered("1000", "1007", "1020", "1027", "900", "907"), "clients' answers"},
		"a missing payout":         {200, altered("-30", "0", "1020", "1050", "120", "150"), "clients' answers"},
		"deposits brought forward": {200, altered("bank", "brought_forward"), "clients' answers"},
		"a fault":                  {200, altered("true", "false"), "not balanced"},
		"no figures":               {200, `{"balanced":true}`, "no other currency"},
		"an outage":                {503, right, "503"},
		"an older release":         {404, "", ErrNoReport.Error()},
		"an older format":          {409, `{"type":"/problems/old_format"}`, ErrNoReport.Error()},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, test.body, test.status) }))
		if err := CheckReport(t.Context(), bench.NewHTTP(nil), server.URL, "2026-11-20", want); !strings.Contains(fmt.Sprint(err), test.failure) {
			t.Errorf("%s: got %v, want %s", name, err, test.failure)
		}
		server.Close()
	}
}
