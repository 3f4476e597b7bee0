package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/holdwaiver"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

var accountSlot, northSlot = slot.Of("{a}"), slot.Of("{n}")

// loseEastBesideNorth fails an account over to west. A transaction of north has a hold on it, which north reports if answers allows.
func loseEastBesideNorth(t *testing.T, answers func() bool) *survivor {
	open := record.Tx{State: txn.State{Gid: "{n}1", Mode: txn.ModeTCC, Phase: txn.PhaseRunning, Epoch: 103, Branches: []txn.Branch{{
		ID: "01", Confirm: "lockstep://wallet/pay/confirm", Cancel: "lockstep://wallet/pay/cancel", Account: "{a}", One: txn.OpState{Status: txn.OpDone},
	}}}}
	raw, err := open.Encode()
	if err != nil {
		t.Fatal(err)
	}
	north := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/region/holds" || !answers() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		if err := json.NewEncoder(w).Encode(map[string]any{
			"slots": map[int]slot.Epoch{accountSlot: westEpoch}, "held": []int{northSlot}, "records": []map[string]any{{"slot": northSlot, "record": raw}},
		}); err != nil {
			t.Log("west has stopped waiting:", err)
		}
	}))
	t.Cleanup(north.Close)
	s := surviveWith(t, north.URL, func(n int) string {
		if n == northSlot {
			return "north"
		}
		return "east"
	})
	s.take(map[int]record.Head{accountSlot: {}})
	return s
}

func (s *survivor) wantAdoptionWithHold() {
	s.t.Helper()
	eventually(s.t, "the account is adopted", func() bool { return s.wallet.has(accountSlot) })
	if s.wallet.posted() == 0 {
		s.t.Fatal("the account was adopted without its hold")
	}
}

func TestNoTimeoutLetsAnAccountSpendWithoutItsHolds(t *testing.T) {
	t.Parallel()
	var reachable atomic.Bool
	s := loseEastBesideNorth(t, reachable.Load)
	time.Sleep(9 * time.Second) // Earlier releases gave up after 6 s.
	if s.wallet.has(accountSlot) {
		t.Fatal("the account was adopted while north's holds were unknown")
	}
	reachable.Store(true)
	s.wantAdoptionWithHold()
}

func TestHoldsAreReadFromARegionThatIsSlowerThanTheFirstTimeout(t *testing.T) {
	t.Parallel()
	loseEastBesideNorth(t, func() bool { time.Sleep(2500 * time.Millisecond); return true }).wantAdoptionWithHold()
}

func TestOnlyAnAdminsAuditedWaiverOfThisFailoverEndsTheWait(t *testing.T) {
	t.Parallel()
	s := loseEastBesideNorth(t, func() bool { return false })
	if err := holdwaiver.Grant(t.Context(), s.arbiter, "east", map[int]slot.Epoch{accountSlot: westEpoch - 100}); err != nil {
		t.Fatal(err)
	}
	service := &control.Service{Arbiter: s.arbiter, Timeout: time.Minute}
	waive := func(role auth.Role, confirm string) error {
		_, err := service.Failovers().WaiveHolds(t.Context(), control.Actor{Name: "ann", Role: role}, control.WaiveHoldsRequest{From: "east", ConfirmRegion: confirm, Why: "T-1"})
		return err
	}
	if waive(auth.RoleOperator, "east") == nil || waive(auth.RoleAdmin, "") == nil {
		t.Fatal("a waiver needs an admin's consent")
	}
	if err := s.regions.takeover.CaughtUp(t.Context(), s.move(accountSlot)); err == nil || !strings.Contains(err.Error(), "region north") {
		t.Fatalf("got %v, want to wait for north", err)
	}
	if err := waive(auth.RoleAdmin, "east"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the account is adopted", func() bool { return s.wallet.has(accountSlot) })
	if line, err := s.arbiter.Last(t.Context(), "audit"); err != nil || !strings.Contains(string(line.Value), "waive-holds") {
		t.Errorf("the audit ends with %s, %v", line.Value, err)
	}
}
