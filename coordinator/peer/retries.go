package peer

import (
	"github.com/lockstep-tx/lockstep/coordinator/peer/peerpb"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func callsOf(s *txn.State) []*txn.OpState {
	calls := []*txn.OpState{&s.Query}
	for i := range s.Branches {
		calls = append(calls, &s.Branches[i].One, &s.Branches[i].Two)
	}
	return calls
}

// retriesToPB returns nil unless a call is failing.
func retriesToPB(s *txn.State) *peerpb.Retries {
	if s.MaxFails() == 0 {
		return nil
	}
	out := &peerpb.Retries{}
	for _, call := range callsOf(s) {
		out.NextAt = append(out.NextAt, call.NextAt)
	}
	return out
}

func applyRetries(s *txn.State, in *peerpb.Retries) {
	if len(in.GetNextAt()) != 1+2*len(s.Branches) {
		return
	}
	for i, call := range callsOf(s) {
		call.NextAt = in.NextAt[i]
	}
}
