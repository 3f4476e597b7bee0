package control

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/topology"
)

func TestEveryCoordinatorSaysWhyRecoveryWaits(t *testing.T) {
	var east topology.Region
	for _, gid := range []string{"first", "second"} {
		coordinator := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if _, err := fmt.Fprintf(w, `{"region":"east","diverged":[{"gid":%q,"why":"no funds"}]}`, gid); err != nil {
				t.Error(err)
			}
		}))
		defer coordinator.Close()
		east.Admin = append(east.Admin, coordinator.URL)
	}
	file := &topology.File{Regions: map[string]topology.Region{"east": east}}
	s := &Service{File: file, Regions: adminclient.New(file, http.DefaultTransport, "", time.Minute), Timeout: time.Minute}
	if reasons, unheard := s.Recovery().waitingReasons(t.Context()); reasons["first"] == "" || reasons["second"] == "" || len(unheard) > 0 {
		t.Errorf("%v, unheard: %v", reasons, unheard)
	}
}

func TestAnEffectWithoutAnAmountHasNoSign(t *testing.T) {
	d := Divergent{Theirs: "commit", Ours: "abort", Legs: []Leg{
		{Effect: place.Effect{Account: "order-1", Debit: true}},
		{Effect: place.Effect{Account: "order-2"}},
		{Effect: place.Effect{Account: "ann", Amount: 5, Currency: "CNY", Debit: true}},
	}}
	d.propose()
	if want := []string{"order-1 (no amount)", "order-2 (no amount)", "ann -5 CNY"}; !slices.Equal(d.Book[1:], want) {
		t.Errorf("got %q, want %q", d.Book[1:], want)
	}
}
