package replicated_test

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/posting"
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

func TestNoSuspectedRepeatPostsACompactedBranch(t *testing.T) {
	rerun := func(c *barrier.Call) { inRecovery(c); begunLater(c) }
	for name, c := range map[string]struct {
		send                            step
		isHeld, isReplica, hasItsOwnAge bool
	}{
		"an older release's delivery":   {send: calling("apply", byOlderRelease), isReplica: true},
		"an older release's hold":       {send: calling("hold", byOlderRelease)},
		"an older release's confirm":    {send: calling("confirm", byOlderRelease), isHeld: true},
		"a rerun of Execute":            {send: calling("try", inRecovery)},
		"a client's rerun":              {send: calling("confirm", rerun), isHeld: true},
		"a rerun at a promoted account": {send: calling("apply", func(c *barrier.Call) { rerun(c); c.Resent = true })},
		"a client's try and a settle":   {send: settling, isHeld: true},
		"a client's try and a takeover": {send: sending(posting.Resend), isHeld: true, hasItsOwnAge: true},
		"a client's try and a restart":  {send: calling("confirm", func(c *barrier.Call) { c.Rerun, c.BegunMillis = true, begunMillis }), isHeld: true, hasItsOwnAge: true},
	} {
		t.Run(name, func(t *testing.T) {
			withReplacedRows(t, func(t *testing.T, east, west *site) {
				east.epoch = 202
				x := &exploration{site: east, user: "{" + tagOf(annSlot) + "}bob", home: !c.isReplica, stored: "posted"}
				if c.isReplica {
					x.site = west
				}
				restore := x.loseOutcome()
				if !c.hasItsOwnAge {
					x.wantOutcomeFaults(1)
				}
				if c.isHeld {
					must(t, calling("try", byClient)(x))
				}
				before := x.balance()
				if err := c.send(x); err == nil || x.balance() != before || !x.isStopped() {
					t.Fatalf("without the outcome, the account has %+v; error: %v", x.balance(), err)
				}
				restore()
				x.wantOutcomeFaults(0)
				if err := c.send(x); x.balance() != before || c.isHeld && err == nil {
					t.Fatalf("with the outcome, the account has %+v; error: %v", x.balance(), err)
				}
				if c.isHeld {
					must(t, calling("cancel", byOlderRelease)(x))
				}
				x.run(x.nameInGroupOf(outcome.ID("credits", x.gid("g"))), 0, "try", "confirm")
				if x.balance() != withPosting || x.isStopped() {
					t.Errorf("the account has %+v, and is stopped: %v", x.balance(), x.isStopped())
				}
			})
		})
	}
}
