package reconcile

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAParticipantsErrorHasNoTrailingNewline(t *testing.T) {
	const body = `{"message":"down"}`
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, body, http.StatusServiceUnavailable)
	}))
	defer srv.Close()
	if _, _, err := new(Reconciler).call(t.Context(), nil, http.MethodGet, srv.URL, nil, nil); err == nil || !strings.HasSuffix(err.Error(), body) {
		t.Errorf("got %q, want an error that ends with %q", err, body)
	}
}
