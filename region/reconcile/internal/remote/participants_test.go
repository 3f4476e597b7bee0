package remote

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestAParticipantsErrorHasNoTrailingNewline(t *testing.T) {
	const body = `{"message":"down"}`
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, body, http.StatusServiceUnavailable)
	}))
	defer srv.Close()
	if _, _, err := new(Client).Call(t.Context(), nil, http.MethodGet, srv.URL, nil, nil); err == nil || !strings.HasSuffix(err.Error(), body) {
		t.Errorf("got %q, want an error that ends with %q", err, body)
	}
}

// A repair for which the time is always too short would be tried for ever, and hold up payments each time. Who is not reached at all has not
// failed.
func TestARepairThatTakesTooLongHasFailed(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}))
	t.Cleanup(srv.Close)
	r := &Client{HTTP: &http.Client{Timeout: 100 * time.Millisecond}}
	if _, _, err := r.Call(t.Context(), nil, http.MethodPost, srv.URL+"/wallet/pay/apply", []byte("{}"), nil); !errors.Is(err, ErrFailed) {
		t.Errorf("an answer that does not come: %v", err)
	}
	if _, _, err := r.Call(t.Context(), nil, http.MethodPost, "http://127.0.0.1:1/wallet/pay/apply", []byte("{}"), nil); err == nil || errors.Is(err, ErrFailed) {
		t.Errorf("nobody there: %v", err)
	}
	for _, path := range []string{"/lockstep/mend", "/lockstep/restore"} {
		if got := r.HTTPFor(path).Timeout; got < time.Minute {
			t.Errorf("%s has %v", path, got)
		}
	}
}
