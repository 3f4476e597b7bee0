package replicated_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// These tests repeat a gid with another payload, after a failover has left the first attempt's hold behind.

// upgrade has two fields that its Effect does not show.
type upgrade struct {
	request
	Tier string
	Fee  int64
}

func (u upgrade) withFee() request {
	u.Amount += u.Fee
	return u.request
}

const closedTier, buggyTier = "platinum", "lead"

func checkUpgrade(c credits, u upgrade) error {
	switch u.Tier {
	case closedTier:
		return errors.New("this tier is closed")
	case buggyTier:
		panic("a bug in Check")
	}
	return spend.Check(c, u.withFee())
}

// serveUpgrades returns the function that calls the branch under one gid.
func serveUpgrades(s *site, amount int64) func(op, tier string, fee int64) error {
	replicated.Handle(s.accounts, "upgrade", replicated.Branch[credits, upgrade]{
		Effect:  func(u upgrade) branch.Held { return spend.Effect(u.request) },
		Check:   checkUpgrade,
		Try:     func(c *credits, u upgrade) { spend.Try(c, u.withFee()) },
		Confirm: func(c *credits, u upgrade) { spend.Confirm(c, u.withFee()); c.Tier = u.Tier },
		Cancel:  func(c *credits, u upgrade) { spend.Cancel(c, u.withFee()) },
	})
	s.handler = s.p.Handler()
	return func(op, tier string, fee int64) error {
		return s.p.Call(s.t.Context(), "/upgrade/"+op, s.identity("g", op), upgradeOf(amount, tier, fee))
	}
}

func upgradeOf(amount int64, tier string, fee int64) []byte {
	return fmt.Appendf(nil, `{"User":%q,"Amount":%d,"Tier":%q,"Fee":%d}`, ann, amount, tier, fee)
}

func TestTheRecordIsPostedOverAStaleHold(t *testing.T) {
	for _, op := range []string{"confirm", "apply"} {
		for fee, want := range map[int64]credits{
			0:   {Free: 400, Spent: 600, Tier: "gold"},
			100: {Free: 300, Spent: 700, Tier: "gold"},
			900: {Free: 400, Held: 600}, // The account cannot bear this fee.
		} {
			t.Run(fmt.Sprint(op, " with a fee of ", fee), func(t *testing.T) {
				onEachDatabase(t, func(t *testing.T, east, _ *site) {
					call := serveUpgrades(east, 600)
					must(t, call("try", "silver", 0))
					post := func() bool { return call(op, "gold", fee) == nil }
					if op == "confirm" {
						c := east.registerIn("east", "east")
						post = func() bool {
							return c.callBranch("upgrade", op, "g", upgradeOf(600, "gold", fee)).Code == http.StatusOK
						}
					}
					for range 2 {
						if isPosted := post(); isPosted != (want.Held == 0) {
							t.Errorf("the call's success is %t", isPosted)
						}
					}
					if got, _, err := east.accounts.Read(t.Context(), ann); err != nil || got != want {
						t.Errorf("got %+v, %v; want %+v", got, err, want)
					}
				})
			})
		}
	}
}

// The branch is like a payment's on its order: the try stores a field that reserves nothing, and a later commit makes Check refuse.
func TestACoveredRepeatIsConfirmedWithoutAnotherCheck(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		replicated.Handle(east.accounts, "upgrade", replicated.Branch[credits, upgrade]{
			Effect: func(u upgrade) branch.Held { return spend.Effect(u.request) },
			Check: func(c credits, u upgrade) error {
				if c.Spent > 0 {
					return errors.New("the account has been used")
				}
				return spend.Check(c, u.request)
			},
			Try:     func(c *credits, u upgrade) { spend.Try(c, u.request); c.Tier = u.Tier },
			Confirm: func(c *credits, u upgrade) { spend.Confirm(c, u.request) },
			Cancel:  func(c *credits, u upgrade) { spend.Cancel(c, u.request); c.Tier = "" },
			Covers:  func(held, repeat upgrade) bool { return held.request == repeat.request },
		})
		call := func(name, gid, op string, payload []byte) error {
			return east.p.Call(t.Context(), "/"+name+"/"+op, east.identity(gid, op), payload)
		}
		must(t, call("upgrade", "g", "try", upgradeOf(600, "silver", 0)))
		must(t, call("upgrade", "g", "try", upgradeOf(600, "gold", 0)))
		must(t, call("spend", "other", "try", upgradeOf(100, "", 0)))
		must(t, call("spend", "other", "confirm", upgradeOf(100, "", 0)))
		must(t, call("upgrade", "g", "apply", upgradeOf(600, "gold", 0)))
		if got, _, err := east.accounts.Read(t.Context(), ann); err != nil || got != (credits{Free: 300, Spent: 700, Tier: "gold"}) {
			t.Errorf("got %+v, %v; want both branches posted", got, err)
		}
	})
}

func TestAConfirmPostsItsHoldWithoutReplicas(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		call := serveUpgrades(east, 600)
		must(t, call("try", "silver", 100))
		must(t, call("confirm", "", 0))
		got, _, err := east.accounts.Read(t.Context(), ann)
		if want := (credits{Free: 300, Spent: 700, Tier: "silver"}); err != nil || got != want {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	})
}

func TestARepeatedTryMayNotChangeAConservedQuantity(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		table := east.table()
		table.Conserved = map[string]replicated.Quantity[credits]{"credits": {Of: func(c credits) int64 { return c.Free + c.Held }}}
		east.startWith(table)
		call := serveUpgrades(east, 600)
		must(t, call("try", "silver", 0))
		must(t, call("try", "gold", 0))
		if err := call("try", "gold", 900); !errors.Is(err, barrier.ErrInvalid) {
			t.Errorf("a try with a fee that is not held returned %v", err)
		}
	})
}

func TestAReplacedHoldStillCountsAgainstTheCap(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, _, west *site) {
		west.open(1000)
		call := serveUpgrades(west, 80)
		west.adopt(202, "&forced=true&at_risk=limit&cap=100", "")
		must(t, call("try", "silver", 0))
		must(t, call("apply", "gold", 0))
		if err := west.call("more", 80, "try"); !errors.Is(err, barrier.ErrRefused) {
			t.Errorf("a second debit of 80 under a cap of 100 returned %v", err)
		}
	})
}

// An acknowledged try lets its transaction commit. The confirm could then never be posted, or would post a payload that Check refuses.
func TestARepeatedTryMustBeCoveredByItsHold(t *testing.T) {
	for name, repeat := range map[string]struct {
		tier    string
		fee     int64
		wantErr error
	}{
		"the same reservation":   {"gold", 0, nil},
		"another reservation":    {"gold", 100, barrier.ErrInvalid},
		"one that Check refuses": {closedTier, 0, barrier.ErrInvalid},
	} {
		for _, hasBarrierRow := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", barrier row ", hasBarrierRow), func(t *testing.T) {
				onEachDatabase(t, func(t *testing.T, east, _ *site) {
					call := serveUpgrades(east, 600)
					must(t, call("try", "silver", 0))
					if !hasBarrierRow {
						east.exec("DELETE FROM " + east.p.Barrier().Table())
					}
					if err := call("try", repeat.tier, repeat.fee); !errors.Is(err, repeat.wantErr) || errors.Is(err, barrier.ErrRefused) {
						t.Errorf("got %v, want %v", err, repeat.wantErr)
					}
				})
			})
		}
	}
}

func TestAPanicInARepeatedTryFailsOnlyThatCall(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		call := serveUpgrades(east, 600)
		must(t, call("try", "silver", 0))
		if call("try", buggyTier, 0) == nil {
			t.Error("the try was acknowledged")
		}
		must(t, call("confirm", "silver", 0))
	})
}
