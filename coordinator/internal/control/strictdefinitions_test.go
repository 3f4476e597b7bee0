package control

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestAnOlderParticipantWithDefinitionsIsNotProtected(t *testing.T) {
	u := (&Service{Branch: http.DefaultTransport, Timeout: time.Minute}).Unattended("m", Hooks{}, nil)
	for status, isAccepted := range map[int]bool{http.StatusNotFound: true, http.StatusOK: false, http.StatusInternalServerError: false} {
		participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		if err := u.requireNoDefinitions(t.Context(), participant.URL); (err == nil) != isAccepted {
			t.Errorf("its definitions answer %d: got %v", status, err)
		}
		participant.Close()
	}
}
