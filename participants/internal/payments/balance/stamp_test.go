package balance

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

// The fixtures of the tests whose names start with TestStamp use the newest data format.

func TestStampsKeepTheRulesOfTheAPI(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"refusals": TestRefusalsAreNamedAndRepeated, "keys": TestKeysSelectTheAttempt, "refunds": TestRefundsAndReversals,
		"reservations": TestReservations, "accounts": TestAccountChanges, "ids": TestIDsAreOnlyText,
		"timeouts": TestATimeoutIsNotARefusal, "lost answers": TestALostAnswerIsChargedOnce, "in doubt": TestALaterAttemptInDoubtIsRepeated,
		"accepted": TestAnAcceptedPaymentEndsWithoutItsClient, "unavailable": TestAnUnavailableRegionIsNamedAndNothingStarts,
		"altered": TestEveryAlteredColumnIsReportedAndRepaired, "conflicts": TestUnreplicatedConflictsAreRepairedOrReported,
	} {
		t.Run(name, test)
	}
}

func TestStampedPaymentIsOneTransactionWithTheOldGid(t *testing.T) {
	f, old := newFixture(t), newFixture(t)
	old.format = 0
	opened := len(f.commits)
	paid := f.want(pay, order("1", "ann", 100), 200, "decided_ms", key1)
	old.want(pay, order("1", "ann", 100), 200, "", key1)
	f.want(pay, order("1", "ann", 100), 200, paid, key1)
	f.want(pay, order("1", "ann", 100), 200, paid)
	f.want(pay, order("2", "ann", 100), 409, "key_reused", key1)
	f.settle()
	if n := len(f.commits) - opened; n != 1 {
		t.Fatalf("the payment took %d transactions", n)
	}
	sameBranch := func(x, y client.Branch) bool { return x.ID == y.ID && x.Account == y.Account && x.Try == y.Try }
	if got, want := f.commits[opened], old.commits[opened]; got.Gid != want.Gid || !slices.EqualFunc(got.Branches, want.Branches, sameBranch) {
		t.Errorf("got %+v, want the gid and branches of %+v", got, want)
	}

	// A second key takes a receipt, which erases the stamp.
	f.want(pay, order("1", "ann", 100), 200, paid, key2)
	f.want(pay, order("1", "ann", 100), 200, paid, key1)
	f.want(pay, order("2", "ann", 100), 409, "key_reused", key1)
	f.want(pay, order("2", "ann", 100), 409, "key_reused", key2)
	f.counted(100, 0, 9)
}

func TestStampOfAConcurrentRequestIsFollowed(t *testing.T) {
	for _, firstFormat := range []uint32{0, core.StampFormat} {
		f := newFixture(t)
		body, format := order("1", "ann", 100), f.format
		// The first request commits after the second has read the accounts.
		f.edit = func(v *client.AccountValue) {
			f.edit, f.format = nil, firstFormat
			f.want(pay, body, 200, "", key1)
			f.format = format
		}
		f.twice(pay, body, 200, `"paid"`, key2)
		f.want(pay, order("2", "ann", 100), 409, "key_reused", key1)
		f.want(pay, order("2", "ann", 100), 409, "key_reused", key2)
		f.counted(100, 0, 9)
	}
}

// The failed region's payment was not replicated, and the survivor commits the same gid again.
func TestStampsConvergeAfterAFailover(t *testing.T) {
	for _, retryKey := range []string{key1, key2} {
		for i, failedFormat := range []uint32{0, core.StampFormat, core.StampFormat} {
			failed, survivor := newFixture(t), newFixture(t)
			failed.format, failed.skew = failedFormat, -time.Minute
			failed.want(pay, order("1", "ann", 100), 200, "", key1)
			survivor.edit = func(v *client.AccountValue) { v.FailedRegion = "west" }
			if i == 2 { // The retry has read the accounts before the failover.
				survivor.slotEpoch = 202
				survivor.edit = func(v *client.AccountValue) { v.Epoch = 101 }
			}
			survivor.want(pay, order("1", "ann", 100), 200, "", retryKey)

			all, states := slices.Concat(failed.commits, survivor.commits), map[string]bool{}
			survivor.edit = nil
			for seed, replica := range []*fixture{failed, survivor, emptyFixture(t)} {
				for _, i := range rand.New(rand.NewPCG(uint64(seed), 0)).Perm(len(all)) {
					must(t, replica.call(all[i], branch.OpApply))
				}
				state, _, err := replica.service.accounts.Read(t.Context(), core.OrderID("shop", "1"))
				must(t, err)
				states[string(core.Encode(state))] = true
				replica.counted(100, 0, 9)
				replica.want(pay, order("2", "ann", 100), 409, "key_reused", retryKey)
			}
			if len(states) != 1 {
				t.Errorf("%s after format %d: the regions differ: %v", retryKey, failedFormat, states)
			}
		}
	}
}

func TestStampsOfTwoChargesKeepBothKeys(t *testing.T) {
	replica := emptyFixture(t)
	for buyer, key := range map[string]string{"ann": key1, "bob": key2} {
		f := newFixture(t)
		f.want(pay, order("1", buyer, 200), 200, "", key)
		for _, tx := range f.commits {
			must(t, replica.call(tx, branch.OpApply))
		}
	}
	replica.settle()
	replica.counted(400, 200, 9)
	replica.want(pay, order("2", "ann", 1), 409, "key_reused", key1)
	replica.want(pay, order("2", "ann", 1), 409, "key_reused", key2)
}

// The retry after a failover has another key or none. Only the failed region, now a replica, has the first key.
func TestStampOfARecoveredPaymentKeepsItsKey(t *testing.T) {
	for _, retryKey := range [][]string{{key2}, nil} {
		failed, survivor := newFixture(t), newFixture(t)
		failed.want(pay, order("1", "ann", 100), 200, "", key1)
		survivor.edit = func(v *client.AccountValue) { v.FailedRegion = "west" }
		survivor.want(pay, order("1", "ann", 100), 200, "", retryKey...)
		survivor.edit = nil

		_, err := failed.service.db.Exec("UPDATE lockstep_fence SET copied = 1")
		must(t, err)
		failed.service.coordinator = survivor
		for range 2 {
			for _, tx := range survivor.commits {
				must(t, failed.call(tx, branch.OpApply))
			}
			must(t, failed.service.settleOrder(t.Context(), core.OrderID("shop", "1")))
		}
		failed.settle()
		survivor.want(pay, order("2", "ann", 100), 409, "key_reused", key1)
		survivor.counted(100, 0, 9)
		failed.want("GET /lockstep/check", "", 200, survivor.want("GET /lockstep/check", "", 200, ""))
	}
}
