package payments

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

func (f *joinedFixture) wantFailingRules(n int) {
	f.t.Helper()
	if _, err := f.checkRules(f.t.Context()); strings.Count(fmt.Sprint(err), `rule "odd"`) != n || strings.Contains(fmt.Sprint(err), goodCard) {
		f.t.Errorf("status gets %v, want %d rules and no card", err, n)
	}
	f.wantMetrics(fmt.Sprint("failing_rules ", n))
}

func TestAFailingRuleIsReportedAndDecidesNothing(t *testing.T) {
	const odd = `[{"name":"odd","when":"amount == 7 && ip(card) == ip('::1')",`
	for rule, balanceStatus := range map[string]int{`,"risk":` + odd + `"action":"deny"}]`: 503, `,"routes":` + odd + `"channels":["dear"]}]`: 200} {
		t.Run(rule[2:6], func(t *testing.T) {
			f := newJoined(t)
			f.configure(rule)
			f.want(pay, card("other", 100, ""), 200, "paid")
			f.wantFailingRules(0)
			f.private(pay, fromBalance("1", 7, ""), balanceStatus, "")
			f.want(pay, card("2", 7, ""), 503, "rule_failed")
			f.wantFailingRules(1)
			f.after(16 * time.Minute)
			f.wantFailingRules(0)
			f.want(pay, card("2", 7, ""), 503, "rule_failed")
			f.configure(rule + `,"channel_timeout_ms":900`)
			f.wantFailingRules(1)
			f.configure("")
			f.wantFailingRules(0)
			f.private(pay, fromBalance("1", 7, ""), 200, "paid")
			f.want(pay, card("2", 7, ""), 200, "paid")
		})
	}
}

func TestAStoredFaultyRuleBlocksNoOtherSetting(t *testing.T) {
	f := newJoined(t)
	faulty := withList("card.substring(0, 6) in lists.x", "400000")
	f.operator("PUT /settings", faulty, 400, "method balance")
	stored, err := f.store.Read(t.Context(), store.SettingsAccount)
	must(t, err)
	older := json.RawMessage(fmt.Sprintf(`{"version":%d,%s`, stored[0].Version+1, faulty[1:]))
	must(t, f.store.Commit(t.Context(), f.store.Write(store.SettingsAccount, stored[0], older)))
	f.operator("PATCH /settings", `{"channels":{"dear":{"disabled":true}}}`, 200, "substring")
	f.want(pay, card("1", 100, ""), 200, "paid")
}
