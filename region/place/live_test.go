package place

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/arbiter"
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
