package place

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAnAdoptedSlotDoesNotNeedItsPreviousRegion(t *testing.T) {
	east := httptest.NewServer(&releases{epoch: -1})
	defer east.Close()
	west := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if _, err := fmt.Fprint(w, `[{"slot":1,"epoch":302,"here":true},{"slot":2,"epoch":302},{"slot":3,"epoch":102,"here":true}]`); err != nil {
			t.Error(err)
		}
	}))
	defer west.Close()
	p := &Place{cfg: Config{Self: "west", HTTP: http.DefaultClient}, dep: arbiter.Deployment{Regions: []string{"east", "west"}}}
	part := &registry.Participant{Name: "wallet", Endpoints: map[string]string{"east": east.URL, "west": west.URL}}
	for n, adopted := range map[int]bool{1: true, 2: false, 3: false} {
		var errs adoptionErrors
		p.adoptReleased(t.Context(), part, []engine.Move{{Slot: n, Owner: slot.Owner{Region: "west", Epoch: 302, Status: slot.Active, Seal: &slot.Seal{Epoch: 201}}}}, &errs)
		if err := errors.Join(errs.list...); (err == nil) != adopted {
			t.Errorf("slot %d: %v", n, err)
		}
	}
}

// adoptInWest adopts slot 7 at epoch 202, and returns the adoption that west's participant has received.
func adoptInWest(t *testing.T, fence string, seal *slot.Seal, east func(*Place, *http.Request)) (adoption string, _ []error) {
	t.Helper()
	p := &Place{cfg: Config{Self: "west", HTTP: http.DefaultClient, Log: slog.New(slog.DiscardHandler)},
		dep: arbiter.Deployment{Regions: []string{"east", "west"}}, changed: make(chan struct{})}
	source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			t.Error(err)
		}
		east(p, r)
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer source.Close()
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := "{}"
		switch body, err := io.ReadAll(r.Body); {
		case r.URL.Path == protocol.State:
			answer = "[" + fence + "]"
		case err == nil && r.URL.Query().Get("do") == "adopt":
			adoption = string(body)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
		if _, err := io.WriteString(w, answer); err != nil {
			t.Error(err)
		}
	}))
	defer target.Close()
	part := &registry.Participant{Name: "points", Compacts: true, Endpoints: map[string]string{"east": source.URL, "west": target.URL}}
	var errs adoptionErrors
	p.adoptReleased(t.Context(), part, []engine.Move{{Slot: 7, Owner: slot.Owner{Region: "west", Epoch: 202, Status: slot.Active, Seal: seal}}}, &errs)
	return adoption, errs.list
}

func TestOnlyASlotThatHasStayedIsAdoptedWithoutTheOtherRegion(t *testing.T) {
	for fence, want := range map[string]string{
		`{"slot":7,"epoch":102,"here":true}`:  `[{"slot":7,"epoch":202}]`,
		`{"slot":7,"epoch":202,"here":true}`:  `[{"slot":7,"epoch":202}]`,
		`{"slot":7,"epoch":200,"here":false}`: "",
		`{"slot":7,"epoch":1,"here":true}`:    "",
	} {
		if got, errs := adoptInWest(t, fence, nil, func(*Place, *http.Request) {}); got != want || (len(errs) > 0) != (want == "") {
			t.Errorf("with the fence %s, the adoption is %q, want %q: %v", fence, got, want, errs)
		}
	}
}

func TestAnAdoptionStopsWaitingForAFrozenRegionAtItsFailover(t *testing.T) {
	_, errs := adoptInWest(t, `{"slot":7,"epoch":101}`, &slot.Seal{Epoch: 101}, func(p *Place, r *http.Request) {
		var owners slot.Map
		for n := range owners {
			owners[n] = slot.Owner{Region: "west", Epoch: 202, Lost: 101, Strict: true}
		}
		p.owners.Store(&owners)
		close(p.changed)
		<-r.Context().Done()
	})
	if !strings.Contains(fmt.Sprint(errs), "region east has been failed over") {
		t.Errorf("the adoption ended with %v", errs)
	}
}
