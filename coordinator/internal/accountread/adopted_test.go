package accountread

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// soleRegion returns a server for which west owns every slot. Slot 7 has the given owner and fence.
func soleRegion(t *testing.T, owner slot.Owner, fence string) *Server {
	wallet := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := `{"order":""}`
		if r.URL.Path == protocol.State {
			answer = `[{"slot":7,` + fence + `}]`
		}
		if _, err := io.WriteString(w, answer); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(wallet.Close)
	owners := &slot.Map{}
	for n := range owners {
		owners[n] = slot.Owner{Region: "west", Epoch: 102, Status: slot.Active, Strict: true}
	}
	owner.Region, owner.Epoch, owner.Strict = "west", 402, true
	owners[7] = owner
	table := registry.NewTable([]registry.Participant{{Name: "wallet", Placement: registry.Replicated, Endpoints: map[string]string{"west": wallet.URL}}})
	return &Server{Owners: func() *slot.Map { return owners }, Participants: func() *registry.Table { return table }, HTTP: wallet.Client()}
}

func isAnswered(t *testing.T, s *Server, everyRegion bool) bool {
	t.Helper()
	reply, err := s.Read(t.Context(), &apipb.ReadRequest{Participant: "wallet", Accounts: []string{"order"}, EveryRegion: everyRegion})
	if err != nil || len(reply.GetValues()) != 1 {
		t.Fatal(reply, err)
	}
	return reply.GetValues()[0].GetError() == "" || reply.GetValues()[0].GetValue() != nil
}

func TestASearchWaitsForAccountsThatAreArriving(t *testing.T) {
	complete := slot.Risk{Policy: slot.Allow, Complete: true}
	for name, owner := range map[string]slot.Owner{
		"taken":       {Status: slot.Taken, Lost: 301, Risk: complete},
		"served":      {Status: slot.Active, Lost: 301, Risk: complete, Seal: &slot.Seal{Epoch: 301, Forced: true}},
		"handed over": {Status: slot.Active, Seal: &slot.Seal{Epoch: 301}},
	} {
		for fence, want := range map[string]bool{`"epoch":402,"here":false`: false, `"epoch":202,"here":true`: false, `"epoch":402,"here":true`: true} {
			s := soleRegion(t, owner, fence)
			for range 2 {
				if got := isAnswered(t, s, true); got != want {
					t.Errorf("%s, %s: answered=%v", name, fence, got)
				}
			}
			if !isAnswered(t, s, false) {
				t.Errorf("%s, %s: the read of another account waits", name, fence)
			}
		}
	}
}

func TestADeposedRegionReturnsNoValue(t *testing.T) {
	s := soleRegion(t, slot.Owner{Status: slot.Active}, "")
	for _, confirmation := range []error{nil, errors.New("the slot has moved")} {
		s.ConfirmOwners = func(context.Context, *slot.Map, ...int) error { return confirmation }
		if want := confirmation == nil; isAnswered(t, s, true) != want || isAnswered(t, s, false) != want {
			t.Errorf("after the confirmation %v, want answered=%v", confirmation, want)
		}
	}
}
