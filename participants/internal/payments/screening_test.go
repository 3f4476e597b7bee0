package payments

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestTheScannersSweepNamesAnAlteredBalanceRow(t *testing.T) {
	for _, change := range []string{"UPDATE shop_account SET state = replace(state, '10000', '99999')", "UPDATE shop_account SET due_ms = 5", "DELETE FROM shop_account"} {
		t.Run(change, func(t *testing.T) {
			f := newJoined(t)
			f.private(pay, fromBalance("1", 1000, ""), 200, "paid")
			screen := func() string {
				w := httptest.NewRecorder()
				f.kits["payments"].Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "POST", "/lockstep/check", strings.NewReader(`{"screen":true}`)))
				return w.Body.String()
			}
			if got := screen(); !strings.Contains(got, `{"ids":null,"screened":3}`) {
				t.Fatalf("before the change: %s", got)
			}
			f.alter("payments", change+" WHERE kind = 'buyer'")
			if got := screen(); !strings.Contains(got, `"ids":["buyer:{ann}"]`) {
				t.Errorf("after the change: %s", got)
			}
		})
	}
}
