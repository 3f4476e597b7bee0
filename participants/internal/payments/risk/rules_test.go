package risk

import (
	"strings"
	"testing"
	"time"
)

func TestARuleThatFailsDenies(t *testing.T) {
	many := strings.Split(strings.Repeat("x", 2000), "")
	for when, cause := range map[string]string{
		"100 / (amount - 1) > 0":                   "division by zero",
		"cidr('10.0.0.0/8').containsIP(client_ip)": "parse",
		"lists.a.all(x, lists.a.all(y, x == y))":   "cost limit",
	} {
		s, err := Compile(Config{Lists: map[string][]string{"a": many}, Risk: []RiskRule{{Condition{"broken", when}, Allow}}})
		if err != nil {
			t.Fatal(err)
		}
		if v := s.Assess(Facts{Payment: Payment{Request: Request{Amount: 1}}}); v.Action != Deny || v.Rule != "broken" || !strings.Contains(v.Error, cause) {
			t.Errorf("%s: %+v", when, v)
		}
	}
}

func TestAFullHistoryKeepsItsTotals(t *testing.T) {
	var h History
	now := time.Unix(1_800_000_000, 0)
	for i := range 400 {
		now = now.Add(10 * time.Second)
		h = h.With(now, 5, []string{"CNY", "USD"}[i%2])
	}
	v := Facts{Payment: Payment{At: now, Request: Request{Currency: "USD"}}, CardHistory: h}.variables()
	if len(h) > maxUses || v["card_count_24h"] != int64(400) || v["card_amount_24h"] != int64(1000) || v["card_count_1m"] != int64(7) || v["card_count_1h"].(int64) < 361 {
		t.Errorf("%d entries give %v", len(h), v)
	}
	if h = h.With(now.Add(25*time.Hour), 1, "USD"); len(h) != 1 {
		t.Errorf("a day later the history has %d entries", len(h))
	}
}
