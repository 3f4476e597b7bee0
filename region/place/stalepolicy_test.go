package place

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/region/protocol"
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
