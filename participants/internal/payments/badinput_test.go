package payments

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
)

// It is not parallel, because it measures the whole process.
func TestNoRouteNeedsMuchMemoryForADeepOrWideBody(t *testing.T) {
	const most = 32 << 20
	f := openJoined(t)
	for _, size := range []int{15 << 10, 250 << 10} { // The first is below every route's limit.
		var wide strings.Builder
		for i := 0; wide.Len() < size/2; i++ {
			fmt.Fprintf(&wide, `"%x":0,`, i)
		}
		name := strings.Repeat("n", 27)
		bodies := map[string]string{
			"deep objects": strings.Repeat(`{"`+name+`":`, size/33) + "0" + strings.Repeat("}", size/33),
			"deep arrays":  `{"items":` + strings.Repeat("[", min(9000, size/2)) + strings.Repeat("]", min(9000, size/2)) + "}",
			"wide":         `{"` + strings.Repeat("n", size/2-20) + `":{` + wide.String() + `"last":0}}`,
		}
		for route, isSigned := range f.routesWithBodies() {
			for shape, body := range bodies {
				method, path, _ := strings.Cut(route, " ")
				handler, r := f.JoinedHandler(), httptest.NewRequest(method, path, strings.NewReader(body))
				if isSigned {
					handler, r = f.PublicHandler(), f.request("shop", route, body)
				}
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				status := serve(handler, r).Code
				runtime.ReadMemStats(&after)
				if used := after.TotalAlloc - before.TotalAlloc; used > most || status >= 500 {
					t.Errorf("%s, %s, %d bytes: status %d after allocating %d MB", route, shape, len(body), status, used>>20)
				}
			}
		}
	}
}

// routesWithBodies reads the three OpenAPI documents. A question mark tells a private route from a signed one.
func (f *joinedFixture) routesWithBodies() (isSigned map[string]bool) {
	isSigned = map[string]bool{}
	for i, path := range []string{"/v1/openapi.json", "/v1/openapi.json", "/openapi.json"} {
		handler := f.JoinedHandler()
		if i == 0 {
			handler = f.PublicHandler()
		}
		var document struct{ Paths map[string]map[string]any }
		must(f.t, json.Unmarshal(serve(handler, httptest.NewRequest("GET", path, nil)).Body.Bytes(), &document))
		for route, methods := range document.Paths {
			for _, method := range []string{"post", "put", "patch"} {
				if methods[method] != nil {
					isSigned[strings.ToUpper(method)+" "+strings.ReplaceAll(route, "{id}", "shop")+strings.Repeat("?", min(i, 1))] = i == 0
				}
			}
		}
	}
	return isSigned
}

func TestSecretsStayOutOfTheSettingsAndTheAuditTrail(t *testing.T) {
	f := newJoined(t)
	key, err := signing.PublicKeyText(f.key)
	must(t, err)
	const private = "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----\n"
	for _, text := range []string{key + private, key + "c2VjcmV0"} {
		f.private("PATCH /merchants/shop", fmt.Sprintf(`{"public_keys":[%q]}`, text), 400, "after the public key")
	}
	f.private("PATCH /merchants/shop", `{"notify_url":"https://shop.example/hook?token=c2VjcmV0"}`, 200, "")
	equal(t, "the trail has the token", strings.Contains(f.private("GET /audit", "", 200, "https://shop.example/hook"), "c2VjcmV0"), false)
	f.private("PATCH /merchants/shop", `{"Notify_URL":null}`, 400, "notify_url")
}
