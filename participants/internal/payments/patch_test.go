package payments

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
)

func TestAPatchKeepsWhatItDoesNotName(t *testing.T) {
	f := newJoined(t)
	f.configure(`,"lists":{"blocked":["mallory"]},"risk":[{"name":"blocked","when":"payer in lists.blocked","action":"deny"}]`)
	f.private("PATCH /settings", `{"subscribers":{"points":{"url":"http://127.0.0.1:1/"}},"channels":{"dear":null,"cheap":{"cost":{"basis_points":7}}}}`, 200, "points")
	stored := f.private("GET /settings", "", 200, `"zone":"Asia/Shanghai","channels":{"cheap":{"currencies":["CNY","USD"],"cost":{"basis_points":7}},"wechat"`)
	f.want(pay, card("1", 500, `,"payer":"mallory"`), 422, "denied")

	for body, cause := range map[string]string{
		`{"lists":null}`: "blocked", `{"zone":null}`: "zone", `{"subscriber":null}`: "subscriber", `null`: "object", `[]`: "object", ``: "empty",
		`{"zone":"UTC","zone":"UTC"}`: "twice", `{"channels":{"other":{"currencies":["CNY"]}}}`: "channels file",
	} {
		f.private("PATCH /settings", body, 400, cause)
	}
	f.private("PATCH /settings", `{"version":1,"zone":"UTC"}`, 409, "version_changed")
	f.private("GET /settings", "", 200, stored)

	f.private("PATCH /merchants/shop", `{"disabled":true}`, 200, `"fee":{"basis_points":100},"disabled":true,"top_ups":true`)
	f.want(pay, card("2", 500, ""), 422, "merchant_disabled")
	f.private("PATCH /merchants/nobody", `{"currency":"CNY"}`, 404, "nobody")
	f.private("PUT /merchants/a.example", `{"currency":"CNY"}`, 200, "")
	for _, id := range []string{"a.example", settings.MerchantID("a.example")} {
		f.private("PATCH /merchants/"+id, `{"alias":null}`, 200, `"balance_api":"a.example"`)
	}
}

func TestConcurrentPatchesAreAllKept(t *testing.T) {
	f := newJoined(t)
	var all sync.WaitGroup
	for i := range 6 {
		all.Go(func() {
			if w := f.sendPrivate("PATCH /settings", fmt.Sprintf(`{"lists":{"list%d":["entry"]}}`, i)); w.Code != 200 {
				t.Errorf("patch %d: %d %s", i, w.Code, w.Body)
			}
		})
	}
	all.Wait()
	equal(t, "lists", strings.Count(f.private("GET /settings", "", 200, ""), "entry"), 6)
}
