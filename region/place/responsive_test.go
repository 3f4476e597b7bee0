package place

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// heldChecks counts requests, and holds those for /lockstep/state until release is closed.
type heldChecks struct {
	release       chan struct{}
	checks, moves atomic.Int32
}

func (h *heldChecks) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/lockstep/state" {
		h.checks.Add(1)
		<-h.release
	} else {
		h.moves.Add(1)
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestConcurrentMovesShareOneHealthCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slots = 512
		participant := &heldChecks{release: make(chan struct{})}
		p := &Place{cfg: Config{HTTP: &http.Client{Transport: participant}}}
		var all sync.WaitGroup
		for range slots {
			all.Go(func() {
				if err := p.move(t.Context(), "http://wallet.test", "/lockstep/homes", nil); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		if n := participant.moves.Load(); n != 0 {
			t.Errorf("%d moves started before the check was answered", n)
		}
		close(participant.release)
		all.Wait()
		if checks, moves := participant.checks.Load(), participant.moves.Load(); checks != 1 || moves != slots {
			t.Errorf("%d checks and %d moves, want 1 and %d", checks, moves, slots)
		}
	})
}
