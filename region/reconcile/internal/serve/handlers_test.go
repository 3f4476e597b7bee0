package serve

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// The Served has no journal, so a question that passed its checks would panic.
func TestABadQuestionIsRefusedWithItsCause(t *testing.T) {
	mux := http.NewServeMux()
	new(Served).Mount(mux)
	for _, c := range []struct{ method, path, body, want string }{
		{"GET", "sums?from=1", "", "from and to"},
		{"GET", "finished?from=x&to=2", "", "from and to"},
		{"GET", "prints?from=1&to=2&slot=-1", "", "slot must"},
		{"GET", "reach?from=1&to=2&transactions=0", "", "transactions must"},
		{"POST", "known", "{", "body:"},
		{"POST", "since", strings.Repeat(" ", questionBytes+1), "too large"},
		{"POST", "lost", "[{}" + strings.Repeat(",{}", slot.Count) + "]", "the limit is"},
	} {
		got := httptest.NewRecorder()
		mux.ServeHTTP(got, httptest.NewRequestWithContext(t.Context(), c.method, "/v1/drift/"+c.path, strings.NewReader(c.body)))
		if got.Code != http.StatusBadRequest || !strings.Contains(got.Body.String(), c.want) {
			t.Errorf("%s: got %d %s, want 400 and %q", c.path, got.Code, got.Body, c.want)
		}
	}
}
