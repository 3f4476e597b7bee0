package replicated_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// loseOutcome posts and compacts the explored branch, and deletes its last row.
func (x *exploration) loseOutcome() (restore func()) {
	x.prepare()
	x.age(450)
	must(x.t, x.compact(time.Minute))
	id, lines := outcome.ID("credits", x.gid("g")), ""
	must(x.t, x.db.QueryRowContext(x.t.Context(), x.dialect.Q("SELECT branches FROM lockstep_outcome WHERE id = ?"), id).Scan(&lines))
	x.lose("g", true, true)
	return func() { x.exec("INSERT INTO lockstep_outcome (id, branches) VALUES (?, ?)", id, lines) }
}

func (x *exploration) wantOutcomeFaults(want int) {
	x.t.Helper()
	if got, err := x.accounts.ScanOutcomes(x.t.Context()); err != nil || got != want {
		x.t.Fatalf("the scan has found %d faults, want %d; error: %v", got, want, err)
	}
}

// void makes the calls of `lockstep tx end --void` at the home.
func (x *exploration) void() {
	x.t.Helper()
	r, runner := x.record("g", 100, posting.Released), posting.Runner{HTTP: &http.Client{Transport: x.site}}
	r.Epoch, r.AccountEpoch = uint64(x.epoch), uint64(x.epoch)
	requireUnposted := func() {
		evidence, err := runner.Inspect(x.t.Context(), []posting.Record{r})
		must(x.t, err)
		if found := evidence[0].Found; found.Posted() || found.Confirmed() {
			x.t.Fatalf("the branch cannot be voided: %+v", found)
		}
	}
	requireUnposted()
	must(x.t, x.send(r, posting.Repair))
	requireUnposted()
}

func TestNoSuspectedRepeatPostsACompactedBranch(t *testing.T) {
	rerun := func(c *barrier.Call) { inRecovery(c); c.BegunMillis = time.Now().Add(time.Hour).UnixMilli() }
	for name, c := range map[string]struct {
		send              step
		isHeld, isReplica bool
	}{
		"an older release's delivery":   {send: calling("apply", byOlderRelease), isReplica: true},
		"an older release's hold":       {send: calling("hold", byOlderRelease)},
		"an older release's confirm":    {send: calling("confirm", byOlderRelease), isHeld: true},
		"a rerun's delivery":            {send: calling("apply", func(c *barrier.Call) { rerun(c); c.Resent = true }), isReplica: true},
		"a rerun of Execute":            {send: calling("try", inRecovery)},
		"a client's rerun":              {send: calling("confirm", rerun), isHeld: true},
		"a rerun at a promoted account": {send: calling("apply", func(c *barrier.Call) { rerun(c); c.Resent = true })},
		"a client's try and a settle":   {send: settling, isHeld: true},
		"a client's try and a takeover": {send: sending(posting.Resend), isHeld: true},
		"a client's try and a repair":   {send: sending(posting.Overrule), isHeld: true},
		"a client's try and a restart":  {send: calling("confirm", func(c *barrier.Call) { c.Rerun, c.BegunMillis = true, begunMillis }), isHeld: true},
	} {
		t.Run(name, func(t *testing.T) {
			withReplacedRows(t, func(t *testing.T, east, west *site) {
				east.epoch = 202
				x := &exploration{site: east, user: "{" + tagOf(annSlot) + "}bob", home: !c.isReplica, stored: "posted"}
				if c.isReplica {
					x.site = west
				}
				restore := x.loseOutcome()
				if c.isHeld {
					must(t, calling("try", byClient)(x))
				}
				before := x.balance()
				if err := c.send(x); err == nil || x.balance() != before || !x.isStopped() {
					t.Fatalf("without the outcome, the account has %+v; error: %v", x.balance(), err)
				}
				restore()
				x.wantOutcomeFaults(0)
				if err := c.send(x); c.isHeld && (err == nil || x.balance() != before || !x.isStopped()) {
					t.Fatalf("with the outcome, the account has %+v; error: %v", x.balance(), err)
				}
				if c.isHeld {
					x.void()
				}
				x.run(x.nameInGroupOf(outcome.ID("credits", x.gid("g"))), 0, "try", "confirm")
				if x.balance() != withPosting || x.isStopped() {
					t.Errorf("the account has %+v, and is stopped: %v", x.balance(), x.isStopped())
				}
			})
		})
	}
}

func TestAnEarlierCountHidesNoLostOutcome(t *testing.T) {
	for mode, limits := range readModes {
		for _, isCompactedLater := range []bool{false, true} {
			t.Run(fmt.Sprint(mode, ", compacted later: ", isCompactedLater), func(t *testing.T) {
				withReplacedRows(t, func(t *testing.T, east, _ *site) {
					x := &exploration{site: east, user: "{" + tagOf(annSlot) + "}bob", home: true, stored: "posted"}
					x.loseOutcome()()
					x.accounts.SetReadLimits(100, limits[0], limits[1])
					rerun := func(name string) error {
						call := x.identity(x.gid(name), "try")
						call.Rerun, call.BegunMillis = true, begunMillis
						return x.p.Call(t.Context(), "/spend/try", call, x.record(name, 0, posting.Held).Branch.Payload)
					}
					lost, other := "g", x.nameInGroupOf(outcome.ID("credits", x.gid("g")))
					must(t, rerun(other))
					x.run(other, 0, "confirm")
					if isCompactedLater {
						lost = other
						x.exec("DELETE FROM "+x.p.Barrier().Table()+" WHERE gid = ?", x.gid(other))
						must(t, x.accounts.FoldPostings(t.Context(), x.user))
					}
					x.lose(lost, true, true)
					if err := rerun(lost); err == nil || !x.isStopped() {
						t.Errorf("the account is in use; error: %v", err)
					}
				})
			})
		}
	}
}

func TestAPaymentDuringAnOutageCountsNoLargeGroup(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		x := &exploration{site: east, user: "{" + tagOf(annSlot) + "}bob", home: true, stored: "posted"}
		x.loseOutcome() // A count would find this, and fail the try.
		x.accounts.SetReadLimits(100, 0, 0)
		name := x.nameInGroupOf(outcome.ID("credits", x.gid("g")))
		call := x.identity(x.gid(name), "try")
		call.Rerun, call.BegunMillis = true, 0
		must(t, x.p.Call(t.Context(), "/spend/try", call, x.record(name, 0, posting.Held).Branch.Payload))
	})
}

func TestAHoldOfACompactedBranchCannotCommit(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		x := &exploration{site: east, user: "{" + tagOf(annSlot) + "}bob", home: true, stored: "posted"}
		restore := x.loseOutcome()
		must(t, calling("try", byClient)(x))
		restore()
		query := protocol.CommitQuery{Gid: x.gid("g"), Branches: []protocol.QueriedBranch{{ID: "01", Slot: annSlot, Payload: x.record("g", 100, posting.Held).Branch.Payload}}}
		answer, err := x.accounts.Confirmable(t.Context(), query, "spend")
		must(t, err)
		if got := answer.Branches[0]; got.Verdict != protocol.HoldMissing || got.Invalid {
			t.Errorf("the report is %+v", got)
		}
		must(t, calling("cancel", byOlderRelease)(x))
		if x.balance() != withPosting {
			t.Errorf("the account has %+v", x.balance())
		}
	})
}
