package api_test

import (
	"context"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api"
	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/dtmwire"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

type storedState struct {
	api.Engine
	state txn.State
}

func (e storedState) Do(context.Context, engine.Request) (engine.Reply, error) {
	return engine.Reply{State: e.state}, nil
}

func TestGetDoesNotCallATransactionInDoubtUndecided(t *testing.T) {
	for _, doubt := range []bool{false, true} {
		s := api.New(api.Config{Engine: storedState{state: txn.State{Gid: "g", Phase: txn.PhasePrepared, InDoubt: doubt}}, CheckGid: dtmwire.CheckGid})
		got, err := s.Get(t.Context(), &apipb.GetRequest{Gid: "g"})
		if client.InDoubt(err) != doubt || client.Retryable(err) != doubt || (got == nil) != doubt {
			t.Errorf("in doubt %v: %v, %v", doubt, got, err)
		}
	}
}

func TestARequestThatIsInDoubtCanBeToldFromAnOutage(t *testing.T) {
	for cause, doubt := range map[error]bool{&txn.Error{Code: txn.CodeInDoubt}: true, engine.ErrUnavailable: false} {
		if err := api.Status(t.Context(), cause); client.InDoubt(err) != doubt || !client.Retryable(err) {
			t.Errorf("%v becomes %v, and InDoubt is %t", cause, err, client.InDoubt(err))
		}
	}
}
