package place

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAParticipantsErrorHasNoTrailingNewline(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"message":"down"}`, http.StatusServiceUnavailable)
	}))
	defer srv.Close()
	want := srv.URL + `/lockstep/probe: 503 Service Unavailable: {"message":"down"}`
	if _, err := Probe(t.Context(), srv.Client(), srv.URL); err == nil || err.Error() != want {
		t.Errorf("got %q, want %q", err, want)
	}
}
