package server

import (
	"cmp"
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
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

var accountSlot, northSlot = slot.Of("{a}"), slot.Of("{n}")

// loseEastBesideNorth fails an account over to west. A transaction of north has a hold on it, which north reports if answers allows.
func loseEastBesideNorth(t *testing.T, answers func() bool) *survivor {
	s := besideNorth(t, txn.State{Gid: "{n}1", Mode: txn.ModeTCC, Phase: txn.PhaseRunning, Epoch: 103, Branches: debitOfA(txn.OpState{})}, answers)
	s.take(map[int]record.Head{accountSlot: {}})
	return s
}

func debitOfA(confirm txn.OpState) []txn.Branch {
	return []txn.Branch{{
		ID: "01", Confirm: "lockstep://wallet/pay/confirm", Cancel: "lockstep://wallet/pay/cancel", Account: "{a}", One: txn.OpState{Status: txn.OpDone}, Two: confirm,
	}}
}

func besideNorth(t *testing.T, reported txn.State, answers func() bool) *survivor {
	open := record.Tx{State: reported}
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
			"slots": map[int]slot.Epoch{accountSlot: westEpoch, northSlot: westEpoch + 100}, "held": []int{northSlot}, "records": []map[string]any{{"slot": northSlot, "record": raw}},
		}); err != nil {
			t.Log("west has stopped waiting:", err)
		}
	}))
	t.Cleanup(north.Close)
	return surviveWith(t, north.URL, func(n int) string {
		if n == northSlot {
			return "north"
		}
		return "east"
	})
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

// northEnds gives north's slot to west, as to says. North's last event is a commit that debits the account; deliver brings it here.
func (s *survivor) northEnds(to func(*slot.Seal) []slot.Owner) (deliver func()) {
	row := (&sample.Maker{Epoch: 103}).Row(sample.Payment{Gid: "{n}2", BegunAt: time.Now().UnixMilli(), Decided: true, Branches: debitOfA(txn.OpState{})})
	from := s.regions.place.Owners()[northSlot]
	for _, owner := range to(slot.SealOf(103, row.Decision.Seq, row.Decision.Chain[:])) {
		if err := s.arbiter.Change(s.t.Context(), arbiter.Change{Slot: northSlot, From: from, To: owner}); err != nil {
			s.t.Fatal(err)
		}
		from = owner
	}
	return func() {
		event := record.Event{Slot: northSlot, Kind: record.KindDecision, Gid: row.Gid, Epoch: 103, Head: row.Decision, Body: row.Closed}
		batch := journal.Batch{Origin: 3, Offset: -1, Part: northSlot % s.regions.file.Partitions, Events: []record.Event{event}}
		if res, err := s.journal.Applier(journal.ApplyConfig{Own: 2, Seals: s.arbiter.Seals}).Apply(s.t.Context(), batch); err != nil || res.Applied != 1 {
			s.t.Fatal(res, err)
		}
	}
}

func TestAnAccountWaitsForTheCommitsOfAThirdRegion(t *testing.T) {
	t.Parallel()
	for name, to := range map[string]func(*slot.Seal) []slot.Owner{
		"that has failed too": func(seal *slot.Seal) []slot.Owner {
			seal.Forced = true
			return []slot.Owner{{Region: "west", Epoch: 202, Status: slot.Taken, Lost: 103, Seal: seal}}
		},
		"whose slot the failed region had taken": func(seal *slot.Seal) []slot.Owner {
			seal.Forced = true
			idle := slot.SealOf(201, 0, new(record.Chain)[:])
			idle.Forced = true
			return []slot.Owner{{Region: "east", Epoch: 201, Status: slot.Active, Seal: seal}, {Region: "west", Epoch: 302, Status: slot.Taken, Lost: 201, Seal: idle}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := besideNorth(t, txn.State{Gid: "{n}1", Mode: txn.ModeTCC, Phase: txn.PhaseRunning}, func() bool { return false })
			deliver := s.northEnds(to)
			s.take(map[int]record.Head{accountSlot: {}})
			if err := s.regions.takeover.CaughtUp(t.Context(), s.move(accountSlot)); err == nil {
				t.Fatal("the account may spend, although north's last event is missing")
			}
			deliver()
			s.wantAdoptionWithHold()
		})
	}
}

func TestOnlyACompleteFailoverWaitsForTheEventsOfAnEarlierOwner(t *testing.T) {
	t.Parallel()
	for _, isComplete := range []bool{false, true} {
		north := httptest.NewServer(http.NotFoundHandler())
		t.Cleanup(north.Close)
		s := surviveWith(t, north.URL, func(n int) string { return cmp.Or(map[int]string{accountSlot: "east", northSlot: "north"}[n], "west") })
		deliver := s.northEnds(func(seal *slot.Seal) []slot.Owner {
			seal.Forced = true
			return []slot.Owner{{Region: "west", Epoch: 202, Status: slot.Active, Seal: seal}, {Region: "west", Epoch: 302, Status: slot.Active}}
		})
		idle := slot.SealOf(eastEpoch, 0, new(record.Chain)[:])
		idle.Forced = true
		taken := slot.Owner{Region: "west", Epoch: westEpoch, Status: slot.Active, Lost: eastEpoch, Seal: idle, Strict: isComplete,
			Risk: slot.Risk{Policy: slot.Allow, Complete: isComplete}}
		if err := s.arbiter.Change(t.Context(), arbiter.Change{Slot: accountSlot, From: s.regions.place.Owners()[accountSlot], To: taken}); err != nil {
			t.Fatal(err)
		}
		if isComplete {
			eventually(t, "the promotion waits for north's event", func() bool {
				return strings.Contains(s.runner.AdoptionStatus().Failed[accountSlot], "an earlier owner's seal")
			})
			deliver()
		}
		eventually(t, "the account is adopted", func() bool { return s.wallet.has(accountSlot) })
	}
}

func TestARefusedHoldOfAConfirmedBranchIsNotDropped(t *testing.T) {
	t.Parallel()
	confirmed := txn.State{Gid: "{n}1", Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, DecidedAt: 1, Epoch: 103, Branches: debitOfA(txn.OpState{Status: txn.OpDone, Attempts: 1})}
	s := besideNorth(t, confirmed, func() bool { return true })
	s.wallet.refuses(true)
	s.take(map[int]record.Head{accountSlot: {}})
	eventually(t, "the adoption is tried", func() bool {
		return s.wallet.has(accountSlot) || strings.Contains(s.runner.AdoptionStatus().Failed[accountSlot], "committed but not applied")
	})
	if s.wallet.has(accountSlot) {
		t.Fatal("the account was adopted with neither the hold nor its posting")
	}
	s.wallet.refuses(false)
	s.wantAdoptionWithHold()
}
