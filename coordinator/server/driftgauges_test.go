package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/region/reconcile"
)

func TestTheVerifiedMetricStopsAtAHalfPostedTransaction(t *testing.T) {
	t.Parallel()
	var unsettledSince atomic.Int64
	unsettledSince.Store(1_000_000)
	north := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if _, err := fmt.Fprintf(w, `{"stuck":{"unsettled_since_ms":%d}}`, unsettledSince.Load()); err != nil {
			t.Log("the coordinator has not read the status:", err)
		}
	}))
	defer north.Close()
	s := surviveWith(t, north.URL, func(int) string { return "west" }, "--drift-scan=off", "--drift-scan-interval=1s")
	if err := reconcile.ResetCheckpoint(t.Context(), s.arbiter, 2_000_000); err != nil {
		t.Fatal(err)
	}
	awaitVerified := func(seconds int) {
		t.Helper()
		want := fmt.Sprintf("\nlockstep_drift_verified_timestamp_seconds %d\n", seconds)
		eventually(t, "the metrics have"+want, func() bool {
			_, _, metrics := ask(t, web(t, nil), "GET", "http://"+s.addr.Admin+"/metrics", "", "")
			return strings.Contains(metrics, want)
		})
	}
	awaitVerified(1000)
	unsettledSince.Store(0)
	awaitVerified(2000)
}
