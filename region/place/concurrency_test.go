package place

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestRecoveryBoundsItsRequestsToAParticipant(t *testing.T) {
	t.Parallel()
	var running, served atomic.Int64
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			return
		}
		if n := running.Add(1); n > demotionsAtOnce {
			t.Errorf("%d concurrent requests", n)
		}
		time.Sleep(20 * time.Millisecond)
		running.Add(-1)
		served.Add(1)
	}))
	defer srv.Close()
	p := &Place{cfg: Config{HTTP: srv.Client()}}
	var wg sync.WaitGroup
	for range 64 {
		wg.Go(func() {
			if err := p.move(t.Context(), srv.URL, "/lockstep/homes", nil); err != nil {
				t.Error(err)
			}
		})
	}
	if wg.Wait(); served.Load() != 64 {
		t.Fatalf("%d requests were served", served.Load())
	}
}
