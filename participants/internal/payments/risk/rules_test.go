package risk

import (
	"strconv"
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

func TestNewRulesAreTriedOnMinimalRequests(t *testing.T) {
	const bin = "card.substring(0, 6) == '411111'"
	rules := func(whens ...string) (c Config) {
		for i, when := range whens {
			c.Risk = append(c.Risk, RiskRule{Condition{strconv.Itoa(i), when}, Allow})
		}
		return c
	}
	route := func(when string) Config { return Config{Routes: []Route{{Condition{"r", when}, []string{"a"}}}} }
	list := func(entry string) Config { return Config{Lists: map[string][]string{"a": {entry}}} }
	for _, c := range []struct {
		config  Config
		refusal string
	}{
		{rules(bin), "method balance"},
		{rules("method == 'alipay' && " + bin), "method alipay"},
		{rules("amount > 5000 && score > 0.5 && payer_count_1h > 3 && " + bin), "out of range"},
		{rules("merchant == 'tea' && country in ['FR'] && " + bin), "out of range"},
		{rules("amount < 100", bin), "out of range"},
		{rules("cidr('10.0.0.0/8').containsIP(client_ip)"), "parse"},
		{rules("int(payer) > 5"), "method card"},
		{rules("card_amount_1h / card_count_1h > 5"), "division by zero"},
		{route(bin), "method wechat"},
		{list("mallory "), "space"},
		{list("\u3000mallory"), "space"},
		{list("\ufeffmallory"), "invisible"},
		{list("mal lory"), ""},
		{rules("card != '' && " + bin), ""},
		{rules("method != 'card'", bin), ""},
		{rules("payer_amount_1h / payer_count_1h > 5"), ""},
		{route("card_amount_1h / card_count_1h > 5"), ""},
	} {
		if err := c.config.CheckNew(); (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%v: got %v, want %q", c.config, err, c.refusal)
		}
		if _, err := Compile(c.config); err != nil {
			t.Errorf("%v no longer loads: %v", c.config, err)
		}
	}
}
