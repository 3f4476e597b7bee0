package sidecar

import (
	"context"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
)

// aborting is a coordinator that aborts every transaction.
type aborting struct {
	Coordinator
	cause, reason string
}

func (c aborting) Execute(context.Context, client.Tx, client.Until) (client.State, error) {
	labels := map[string]string{"lockstep.abort_cause": c.cause}
	return client.State{Transaction: &apipb.Transaction{Phase: apipb.Phase_PHASE_ABORTED, Reason: c.reason, Labels: labels}}, nil
}

func TestOnlyAnOlderReleasesTextDecidesAClosing(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	for _, c := range []struct {
		cause, reason string
		status        int
	}{
		{"timed_out", "Timeout after 35 seconds; last error of branch 1: cannot lock account_closed", 503},
		{"account_not_empty", "url:lockstep://account_closed/close/try return failed: account_not_empty", 409},
		{"refused", "account_closed is not open", 409},
		{"account_at_risk", "account_closed", 503},
		{"account_closed", "", 204},
		{"unspecified", `account_closed: account "ann" is closed`, 204},
		{"", "account_not_empty: points is 100", 409},
		{"", `account "account_closed" is not open`, 409},
		{"", "account_at_risk", 503},
	} {
		s.Coordinator = aborting{cause: c.cause, reason: c.reason}
		s.want("POST /accounts/ann/close", "", c.status, "")
	}
}

func TestTheRefusalsOfAClosingNameTheirCauses(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	for payload, want := range map[string]string{annsPayload: "account_not_empty", `{"member":"account_closed"}`: barrier.CauseAccountNotOpen} {
		call := &barrier.Call{TransType: "tcc", Gid: "g", BranchID: "1", Op: barrier.OpTry, Global: true}
		if err := s.participant.Call(t.Context(), "/"+closeBranch+"/try", call, []byte(payload)); barrier.CauseOf(err) != want {
			t.Errorf("%s: %v has the cause %q, want %s", payload, err, barrier.CauseOf(err), want)
		}
	}
}

func TestATryBeyondABoundNamesItsCause(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	call := &barrier.Call{TransType: "tcc", Gid: "g", BranchID: "1", Op: barrier.OpTry, Global: true, Fence: barrier.Fence{Slot: barrier.SlotOf("g"), Epoch: 1}}
	if err := s.participant.Call(t.Context(), "/redeem/try", call, []byte(s.planned("g", "redeem", redeeming(101)))); barrier.CauseOf(err) != "below_min" {
		t.Errorf("%v has the cause %q", err, barrier.CauseOf(err))
	}
}
