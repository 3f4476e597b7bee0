package payments

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/risk"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

const riskRules = `,"lists":{"payers":["mallory"],"networks":["203.0.113.0/24"]},"risk":[
	{"name":"blocked","when":"payer in lists.payers","action":"deny"},
	{"name":"network","when":"client_ip != '' && lists.networks.exists(n, cidr(n).containsIP(client_ip))","action":"deny"},
	{"name":"velocity","when":"payer_count_1h > 3","action":"deny"},
	{"name":"abroad","when":"country == 'FR' && amount > 1000","action":"challenge"}]`

func TestRiskRulesRunBeforeAnyChannel(t *testing.T) {
	f := newFixture(t)
	f.configure(riskRules)
	f.want(pay, card("1", 100, `,"payer":"mallory"`), 422, `"action":"deny","rule":"blocked","settings_version":2`)
	f.want(pay, card("2", 100, `,"client_ip":"::ffff:203.0.113.9"`), 422, `"rule":"network"`)
	for _, no := range []string{"passes", "fails", "expires"} {
		f.want(pay, card(no, 5000, `,"country":"fr"`), 202, `"state":"challenged"`)
	}
	f.after(time.Minute)
	equal(t, "channel calls", f.calls, nil)
	f.want(on("passes", "challenge"), `{}`, 400, "passed")
	for range 2 {
		equal(t, "verdict", f.want(on("passes", "challenge"), `{"passed":true}`, 200, "").Risk.Verdict, risk.Verdict{Action: risk.Challenge, Rule: "abroad"})
		f.want(on("fails", "challenge"), `{"passed":false}`, 422, "challenge_failed")
	}
	f.after(time.Hour)
	for _, no := range []string{"1", "fails", "expires"} {
		f.want(on(no, "challenge"), `{"passed":true}`, 409, "no open challenge")
	}
	equal(t, "paid", f.balanced().Payments[gateway.Paid], 1)
}

func TestConcurrentPaymentsCannotPassAVelocityLimitTogether(t *testing.T) {
	f := newFixture(t)
	f.configure(riskRules)
	var wg sync.WaitGroup
	for i := range 16 {
		wg.Go(func() { f.send(pay, card(strconv.Itoa(i/2), 100, `,"payer":"ann"`)) })
	}
	wg.Wait()
	f.Wait(f.t.Context())
	equal(t, "payments", f.balanced().Payments, map[gateway.State]int{gateway.Paid: 3, gateway.Denied: 5})
	f.after(61 * time.Minute)
	f.want(pay, card("later", 100, `,"payer":"ann"`), 200, "")
}

func TestInvalidSettingsLeaveThePreviousOnes(t *testing.T) {
	f := newFixture(t)
	f.configure(riskRules)
	rule := func(when, action string) string {
		return fmt.Sprintf(`,"risk":[{"name":"bad","when":%q,"action":%q}]`, when, action)
	}
	for more, cause := range map[string]string{
		rule("amount >", "deny"):                      `risk rule 1 (\"bad\"): ERROR`,
		rule("amont > 1", "deny"):                     "undeclared reference to 'amont'",
		rule("amount", "deny"):                        "must be true or false",
		rule("amount == 'x'", "deny"):                 "no matching overload",
		rule("payer in lists.missing", "deny"):        "is not under lists",
		rule("amount > 1 && 'us' == country", "deny"): "country is never",
		rule("method in ['card', 'Alipay']", "deny"):  "method is never",
		rule("client_ip in lists.a", "deny") + `,"lists":{"a":["10.0.0.1","10.0.0.0/8"]}`: "client_ip is never",
		rule("payer.matches('(')", "deny"):                                                "invalid matches argument",
		rule("true", "block"):                                                             "allow, deny or challenge",
		`,"routes":[{"name":"r","when":"true","channels":["x"]}]`:                         "not under channels",
		`,"risks":[]`:                                             "unknown field",
		`,"notify_retry_seconds":[5,1]`:                           "ascending",
		`,"scoring":{"url":"file:///x","timeout_ms":1}`:           "http or https",
		`,"channel_timeout_ms":"5s"`:                              `whole number, not the JSON string","field":"channel_timeout_ms"`,
		`,"lists":{"a":["` + strings.Repeat("<", 100_000) + `"]}`: "when it is stored",
		`,"lists":{"a":["` + strings.Repeat("x", 300_000) + `"]}`: "more than 262144 bytes",
	} {
		f.operator("PUT /settings", "{"+baseSettings+more+"}", 400, cause)
	}
	f.operator("PUT /settings", `{"zone":"UTC","channels":{"other":{"currencies":["CNY"]}}}`, 400, "not in the channels file")
	f.operator("PUT /settings", `{"zone":"UTC","channels":{"wechat":{"currencies":["CNY","USD"]}}}`, 400, "only CNY")
	f.operator("PUT /settings", `{"zone":"UTC","channels":{"cheap":{"currencies":["CNY"],"cost":{"fixed":{"USD":1}}}}}`, 400, "fixed.USD would never apply")
	for _, fee := range []string{`"fixed":{"USD":30}}`, `"fixed":{}},"method_fees":{"card":{"fixed":{"USD":30}}}`} {
		f.operator("PUT /merchants/shop", strings.Replace(f.operator("GET /merchants/shop", "", 200, ""), `"basis_points":100}`, fee, 1), 400, "fixed.USD would never apply")
	}
	f.operator("PUT /settings", `{"version":1,`+baseSettings+"}", 409, "version_changed")
	f.after(time.Minute)
	f.want(pay, card("1", 100, `,"payer":"mallory"`), 422, `"rule":"blocked","settings_version":2`)
	f.operator("PUT /settings", f.operator("GET /settings", "", 200, ""), 200, `"version":2`)
}

func TestAnotherProcessSeesChangedSettings(t *testing.T) {
	f := newFixture(t)
	second := settings.NewSource(f.store, f.storeDefaults)
	version := func() int64 {
		c, err := second.Current(t.Context())
		must(t, err)
		return c.Version
	}
	equal(t, "first version", version(), 1)
	f.configure(riskRules)
	equal(t, "cached version", version(), 1)
	f.after(time.Second)
	equal(t, "refreshed version", version(), 2)
}

func TestANewRegionReadsSettingsFromTheirHome(t *testing.T) {
	f := newFixture(t)
	replica := f.newService()
	f.check("a payment in the new region", serve(replica.PublicHandler(), f.request("shop", pay, card("1", 100, ""))), 200, `"state":"paid"`)
}

func TestScoringHook(t *testing.T) {
	f := newFixture(t)
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || strings.Contains(string(body), goodCard) {
			t.Errorf("the hook received %s (%v)", body, err)
		}
		_, rest, _ := strings.Cut(string(body), `"order_no":"`)
		if _, err := fmt.Fprint(w, map[byte]string{'h': `{"score":0.9}`, 'l': `{"score":0}`, 'b': `{}`}[rest[0]]); err != nil {
			t.Error(err)
		}
	}))
	defer hook.Close()
	scoring := `,"risk":[{"name":"score","when":"score > 0.8","action":"deny"}],"scoring":{"timeout_ms":5000,"url":"` + hook.URL + `"`
	f.configure(scoring + "}")
	f.want(pay, card("high", 100, ""), 422, `"score":0.9`)
	f.want(pay, card("low", 100, ""), 200, `"score":0`)
	f.want(pay, card("broken", 100, ""), 503, "scoring_unavailable")
	f.want("GET /v1/payments?order_no=broken", "", 404, "")
	f.configure(scoring + `,"fallback_score":1}`)
	f.want(pay, card("broken", 100, ""), 422, `"score":1`)
}

// The rules take these variables from the struct, so a new field needs no change in this service.
func TestEachFieldOfRiskIsAnInputOfEveryMethod(t *testing.T) {
	f := newJoined(t)
	for field := range reflect.TypeFor[api.Risk]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Type.Kind() != reflect.String {
			continue
		}
		value := cmp.Or(map[string]string{"client_ip": "192.0.2.1"}[name], "FR")
		f.configure(fmt.Sprintf(`,"risk":[{"name":"match","when":"%s == '%s'","action":"deny"}]`, name, value))
		input := fmt.Sprintf("%q:%q", name, value)
		f.want(pay, card("card "+name, 100, ","+input), 422, `"rule":"match"`)
		f.private(pay, fromBalance("balance "+name, 100, `,"risk":{`+input+"}"), 422, "risk_denied")
		f.private(pay, fromBalance("without "+name, 100, ""), 200, "paid")
	}
}
