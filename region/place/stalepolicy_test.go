package place

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAPolicyThatAHandoverBringsIsLiftedOnceAllRegionsHaveRecovered(t *testing.T) {
	const fences = `[{"slot":1,"epoch":401,"here":true,"policy":{"risk":"allow"}},{"slot":2,"epoch":401,"here":true}]`
	moved := slot.Owner{Region: "east", Epoch: 401, Status: slot.Active, Seal: &slot.Seal{Epoch: 302}}
	for name, c := range map[string]struct {
		owners slot.Map
		want   string
	}{
		"all have recovered":        {slot.Map{1: moved, 2: moved}, `{"slots":[{"epoch":401,"slot":1}]}`},
		"another slot has not":      {slot.Map{1: moved, 2: moved, 3: {Epoch: 201, Lost: 103}}, ""},
		"the owners lack that move": {slot.Map{1: {Epoch: 302}, 2: moved}, ""},
	} {
		lifted := make(chan string, 1)
		participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if r.URL.Path == protocol.Risk {
				lifted <- string(body)
			}
			if _, writeErr := io.WriteString(w, fences); err != nil || writeErr != nil {
				t.Error(err, writeErr)
			}
		}))
		p := &Place{cfg: Config{Self: "east", HTTP: http.DefaultClient}}
		err := p.liftStalePolicies(t.Context(), participant.URL, &c.owners)
		participant.Close()
		close(lifted)
		if got := <-lifted; got != c.want || err != nil {
			t.Errorf("%s: it lifts %q, want %q: %v", name, got, c.want, err)
		}
	}
}

func TestTheNoticeOfHomesLiftsAStalePolicy(t *testing.T) {
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == protocol.Risk {
			stop()
		} else if _, err := io.WriteString(w, `[{"slot":1,"epoch":401,"here":true,"policy":{"risk":"allow"}}]`); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(participant.Close)
	arb, _ := arbitertest.Start(t)
	wallet := registry.Participant{Name: "wallet", Endpoints: map[string]string{"east": participant.URL, "west": participant.URL + "/west"}, Can: &registry.Capabilities{Apply: true, Movable: true}}
	if err := errors.Join(arb.Init(ctx, []string{"east", "west"}, time.Now(), func(int) string { return "east" }), registry.Set(ctx, arb, wallet)); err != nil {
		t.Fatal(err)
	}
	p, err := New(ctx, Config{Self: "east", Arbiter: arb, HTTP: http.DefaultClient})
	if err != nil {
		t.Fatal(err)
	}
	p.owners.Store(&slot.Map{1: {Region: "east", Epoch: 401, Status: slot.Active, Seal: &slot.Seal{Epoch: 302}}})
	go p.registry.Run(ctx)
	p.introduce(ctx)
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.Error("the policy was not lifted")
	}
}
