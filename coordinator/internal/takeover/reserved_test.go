package takeover

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestTheGidOfALostPostingStaysReservedWithoutAGap(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	s := &Service{Dependencies: Dependencies{Arbiter: a}}
	var recovering, abandoned slot.Map
	for n := range abandoned {
		abandoned[n] = slot.Owner{Region: "west", Epoch: 202, Seal: &slot.Seal{Epoch: 101, Forced: true}}
		recovering[n] = abandoned[n]
		recovering[n].Lost = 101
	}
	if !s.reserved.Load().has("lost", &abandoned) {
		t.Error("it is free before the first read")
	}
	if err := s.readReserved(t.Context(), &slot.Map{}); err != nil || !s.reserved.Load().has("lost", &abandoned) {
		t.Errorf("it is free by a list from before the failover; error: %v", err)
	}
	if err := s.readReserved(t.Context(), &recovering); err != nil || !s.reserved.Load().has("lost", &abandoned) {
		t.Errorf("it is free by a list from before the end of the recovery; error: %v", err)
	}
	lost := reconcile.Finding{Class: reconcile.TxMissing, Region: "west", Participant: "wallet", Gid: "lost", Branch: "01"}
	if _, err := reconcile.Save(t.Context(), a, []reconcile.Finding{lost}, time.Now()); err != nil {
		t.Fatal(err)
	}
	err := s.readReserved(t.Context(), &abandoned)
	if r := s.reserved.Load(); err != nil || !r.has("lost", &abandoned) || r.has("new", &abandoned) {
		t.Errorf("want only the lost gid, got %v; error: %v", r.gids, err)
	}
}
