package place

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// TestABusySlotIsWaitedForAndAHungParticipantIsNot: accounts with much behind them take longer than a request may elsewhere.
func TestABusySlotIsWaitedForAndAHungParticipantIsNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const quick = 100 * time.Millisecond
		hangs, adopted := false, ""
		srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			switch {
			case hangs:
				<-r.Context().Done()
			case r.URL.Path == "/lockstep/released": // long on its way
				for _, part := range []string{`{"slot":7,`, `"epoch":200}`} {
					_, _ = io.WriteString(w, part)
					w.(http.Flusher).Flush()
					time.Sleep(2 * quick)
				}
			case r.URL.Path == "/lockstep/adopt":
				time.Sleep(3 * quick)
				adopted = string(body)
			}
		})}
		network := bufconn.Listen(1 << 16) // real sockets would stop the fake clock
		served := make(chan error, 1)
		go func() { served <- srv.Serve(network) }()
		defer func() {
			if err, ended := srv.Close(), <-served; err != nil || !errors.Is(ended, http.ErrServerClosed) {
				t.Error(err, ended)
			}
		}()
		transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return network.DialContext(ctx) }}
		p := &Place{cfg: Config{Self: "west", HTTP: &http.Client{Timeout: quick, Transport: transport}}, dep: arbiter.Deployment{Regions: []string{"east", "west"}}}
		part := &registry.Participant{Name: "wallet", Endpoints: map[string]string{"east": "http://wallet.test", "west": "http://wallet.test"}}
		m := engine.Move{Slot: 7, Owner: slot.Owner{Region: "west", Epoch: 202, Status: slot.Active, Seal: &slot.Seal{Epoch: 101}}}
		if err := p.adopt(t.Context(), part, m); err != nil || !strings.Contains(adopted, `"epoch":200`) {
			t.Fatalf("adopted %q, %v", adopted, err)
		}
		hangs = true
		began := time.Now()
		if err := p.adopt(t.Context(), part, m); !errors.Is(err, errSilent) {
			t.Errorf("where the accounts are nobody answers: %v", err)
		}
		if err := p.give(t.Context(), part, m, nil); err == nil {
			t.Error("a participant that hangs has adopted")
		}
		if took := time.Since(began); took > 20*quick {
			t.Errorf("a participant that hangs was waited for %v", took)
		}
	})
}
