package place

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestCallsGoToTheRegionThatHasTheData(t *testing.T) {
	t.Parallel()
	p := &Place{dep: arbiter.Deployment{Regions: []string{"east", "west", "north"}}}
	failedOver := slot.Owner{Region: "west", Epoch: 202, Lost: 101, Seal: &slot.Seal{Epoch: 101, Forced: true}}
	recovered := slot.Owner{Region: "west", Epoch: 202, Seal: failedOver.Seal}
	failedTwice := slot.Owner{Region: "north", Epoch: 303, Lost: 202, Seal: &slot.Seal{Epoch: 202, Forced: true}}
	handedOver := slot.Owner{Region: "west", Epoch: 202, Seal: &slot.Seal{Epoch: 101}}
	pinned := registry.Participant{Pins: map[string][]int{"east": {0}}}
	movable := registry.Participant{Can: &registry.Capabilities{Movable: true}}
	const unavailable = "only in region east"
	for _, c := range []struct {
		name  string
		part  registry.Participant
		owner slot.Owner
		op    txn.Op
		want  string
	}{
		{"try after a failover", pinned, failedOver, txn.OpTry, unavailable},
		{"saga action after a failover", pinned, failedOver, txn.OpAction, unavailable},
		{"confirm after a failover", pinned, failedOver, txn.OpConfirm, "http://east/x"},
		{"after two failovers", pinned, failedTwice, txn.OpTry, "http://east/x"},
		{"after a handover", pinned, handedOver, txn.OpTry, "http://east/x"},
		{"no pins, after a failover", registry.Participant{}, failedOver, txn.OpTry, unavailable},
		{"no pins, after recovery", registry.Participant{}, recovered, txn.OpTry, "http://east/x"},
		{"movable, after a handover", movable, handedOver, txn.OpTry, "http://west/x"},
		{"movable, after a failover", movable, failedOver, txn.OpTry, unavailable},
		{"shared", registry.Participant{Placement: registry.Shared}, failedOver, txn.OpTry, "http://west/x"},
		{"replicated", registry.Participant{Can: &registry.Capabilities{Apply: true}}, failedOver, txn.OpTry, "http://west/x"},
	} {
		c.part.Name = "credits"
		c.part.Endpoints = map[string]string{"east": "http://east", "west": "http://west", "north": "http://north"}
		for _, url := range []string{"lockstep://credits/x", "http://west/x"} {
			target, err := p.route(registry.NewTable([]registry.Participant{c.part}), &engine.Call{URL: url, Op: c.op}, &slot.Map{c.owner})
			got := target.URL
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("%s, %s: got %q, want %q", c.name, url, got, c.want)
			}
		}
	}
}

func TestOnlyTheUnattendedModeRefusesABranchAtAFailedRegion(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		placement                      registry.Placement
		isStrict, isMessage, isRefused bool
	}{{registry.Pinned, true, false, true}, {registry.Pinned, false, false, false}, {registry.Pinned, true, true, false}, {registry.Shared, true, false, false}} {
		p, owners := &Place{dep: arbiter.Deployment{Regions: []string{"east", "west"}}}, &slot.Map{}
		owners[slot.Of("g")] = slot.Owner{Region: "west", Epoch: 202, Lost: 101, Strict: c.isStrict}
		p.owners.Store(owners)
		table := registry.NewTable([]registry.Participant{{Name: "credits", Placement: c.placement, Endpoints: map[string]string{"east": "http://east", "west": "http://west"}}})
		if err := p.RequireRoute(table, "g", &txn.Branch{Confirm: "lockstep://credits/x", Message: c.isMessage}); (err != nil) != c.isRefused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
