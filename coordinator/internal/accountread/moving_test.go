package accountread

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// stage is the state of a move during one read at the participant.
type stage struct {
	status       slot.Status
	fence, value string
	confirmation error
}

func TestAReadWaitsForAMovingAccount(t *testing.T) {
	const home, oldHome, replica = `"epoch":402,"here":true`, `"epoch":202,"here":true`, `"epoch":300,"here":false`
	arrived := stage{status: slot.Active, fence: home, value: `"a":7`}
	for name, c := range map[string]struct {
		stages     []stage
		isOrdinary bool
		want       string
		reads      int32
	}{
		"released":             {stages: []stage{{status: slot.Draining}, {status: slot.Sealed}, arrived}, want: "7", reads: 3},
		"not adopted":          {stages: []stage{{status: slot.Active, fence: replica}, {status: slot.Active, fence: replica}, arrived}, want: "7", reads: 3},
		"adopted since":        {stages: []stage{{status: slot.Active, fence: home}, arrived}, want: "7", reads: 2},
		"newer epoch":          {stages: []stage{{status: slot.Active, value: `"a":1`, confirmation: place.ErrMoved}, arrived}, want: "7", reads: 2},
		"unknown":              {stages: []stage{{status: slot.Active, fence: home}}, reads: 2},
		"unknown, older fence": {stages: []stage{{status: slot.Active, fence: oldHome}}, reads: 2},
		"no arbiter":           {stages: []stage{{status: slot.Draining, confirmation: context.DeadlineExceeded}}, reads: 1},
		"without --survive":    {stages: []stage{{status: slot.Draining}, arrived}, isOrdinary: true, reads: 1},
	} {
		t.Run(name, func(t *testing.T) {
			var reads atomic.Int32
			now := func() stage { return c.stages[min(max(0, int(reads.Load())-1), len(c.stages)-1)] }
			wallet := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				answer := fmt.Sprintf(`[{"slot":%d,%s}]`, slot.Of("a"), now().fence)
				if r.URL.Path != protocol.State {
					reads.Add(1)
					answer = "{" + now().value + "}"
				}
				if _, err := fmt.Fprint(w, answer); err != nil {
					t.Error(err)
				}
			}))
			defer wallet.Close()
			table := registry.NewTable([]registry.Participant{{Name: "wallet", Placement: registry.Replicated,
				Can: &registry.Capabilities{Movable: true}, Endpoints: map[string]string{"west": wallet.URL}}})
			s := &Server{HTTP: wallet.Client(), Participants: func() *registry.Table { return table }, MoveWait: MoveWait}
			s.Owners = func() *slot.Map {
				owners := &slot.Map{}
				owners[slot.Of("a")] = slot.Owner{Region: "west", Epoch: 402, Status: now().status, Strict: !c.isOrdinary}
				return owners
			}
			s.ConfirmOwners = func(context.Context, *slot.Map, ...int) error { return now().confirmation }
			reply, err := s.Read(t.Context(), &apipb.ReadRequest{Participant: "wallet", Accounts: []string{"a"}})
			if err != nil || string(reply.Values[0].Value) != c.want || reads.Load() != c.reads {
				t.Errorf("got %v, %v after %d reads; want %q after %d", reply, err, reads.Load(), c.want, c.reads)
			}
		})
	}
}

func TestASearchEndsItsWaitBeforeTheDeadline(t *testing.T) {
	s := soleRegion(t, slot.Owner{Status: slot.Active, Seal: &slot.Seal{Epoch: 301}}, `"epoch":402,"here":false`)
	s.MoveWait = time.Hour
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	attempts := 0
	s.ConfirmOwners = func(context.Context, *slot.Map, ...int) error {
		if attempts++; attempts == 3 {
			cancel()
		}
		return nil
	}
	request := &apipb.ReadRequest{Participant: "wallet", Accounts: []string{"order"}, EveryRegion: true}
	if reply, err := s.Read(ctx, request); err != nil || reply.Values[0].Error == "" || attempts != 3 {
		t.Errorf("got %v, %v after %d attempts", reply, err, attempts)
	}
	ctx, stop := context.WithTimeout(t.Context(), replyTime)
	defer stop()
	if _, err := s.Read(ctx, request); err != nil || attempts != 4 {
		t.Errorf("a read with a short deadline: %v after %d attempts", err, attempts-3)
	}
}
