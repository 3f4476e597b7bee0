package repeat

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// sender is the series of deliveries with which someone runs or repeats the branch.
type sender struct {
	name       string
	deliveries []Delivery
	// isOrdinary marks the calls of a payment without any failure. looksNew marks a second run that nothing distinguishes from those.
	isOrdinary, looksNew bool
}

var (
	fencedTry  = Delivery{kind: try, isFenced: true}
	clientsTry = Delivery{kind: try}
)

var senders = []sender{
	{name: "a payment", deliveries: []Delivery{fencedTry, {kind: confirm, label: firstLabel}}, isOrdinary: true},
	{name: "a client's payment", deliveries: []Delivery{clientsTry, {kind: confirm, label: firstLabel}}, isOrdinary: true},
	{name: "a confirm alone", deliveries: []Delivery{{kind: confirm, label: firstLabel}}},
	{name: "a first delivery", deliveries: []Delivery{{kind: apply, label: firstLabel}}, isOrdinary: true},
	{name: "a second run", deliveries: []Delivery{{kind: try, isFenced: true, isRerun: true}, {kind: confirm, label: laterLabel, isRerun: true}}},
	{name: "a client's second run", deliveries: []Delivery{clientsTry, {kind: confirm, label: laterLabel, isRerun: true}}},
	{name: "a second run's delivery", deliveries: []Delivery{{kind: apply, label: laterLabel, isResent: true, isRerun: true}}},
	{name: "an unmarked second run", deliveries: []Delivery{fencedTry, {kind: confirm, label: laterLabel}}, looksNew: true},
	{name: "an unmarked second delivery", deliveries: []Delivery{{kind: apply, label: laterLabel}}, looksNew: true},
	{name: "a takeover", deliveries: []Delivery{{kind: hold, label: firstLabel, isResent: true}, {kind: apply, label: firstLabel, isResent: true}}},
	{name: "a settlement", deliveries: []Delivery{clientsTry, Settlement()}},
	{name: "a repair", deliveries: []Delivery{{kind: apply, label: firstLabel, isRepair: true}}},
	{name: "a restore", deliveries: []Delivery{{kind: hold, isRestore: true}, {kind: apply, isRestore: true}}},
	{name: "an older coordinator", deliveries: []Delivery{fencedTry, {kind: confirm, isFenced: true, slotHasMoved: true}}},
	{name: "an older coordinator's client", deliveries: []Delivery{clientsTry, {kind: confirm, isFenced: true}}},
	{name: "an older takeover", deliveries: []Delivery{{kind: hold}, {kind: apply}}},
	{name: "an older delivery", deliveries: []Delivery{{kind: apply}}},
	{name: "a copied hold", deliveries: []Delivery{CopiedHold()}},
	{name: "a copied posting", deliveries: []Delivery{CopiedPosting()}},
}

// step is one delivery with its result.
type step struct {
	sender sender
	// start is the world before the sender's first delivery.
	start, before world
	Delivery
	result
}

// isWithinLimit reports whether a second posting is one of those that the rules name as limits.
func (s step) isWithinLimit() bool {
	w := s.before
	if s.isCopy() {
		return !w.isSmall || w.isCompacted || w.holds > 0
	}
	if w.checksEvery {
		return false
	}
	if s.sender.looksNew {
		isCompared := w.isSmall && (!w.hasCompacted || w.isHome && s.kind == apply && w.holds == 0) || w.entry == Altered
		return !isCompared || w.isCompacted
	}
	return s.isRerun && w.isCompacted && !w.hasLine && w.group == "large" && !w.isClosed
}

// checkMoney returns how a verdict would create or lose money.
func (s step) checkMoney() error {
	w := s.before
	claimsPosting := s.verdict == AlreadyAnswered || s.verdict == AlreadyPosted || s.verdict == RestoreEntry
	isCancelled := w.entry == Voided || w.entry == VoidedAndCompacted && s.holds() && !s.isCopy()
	mayMissLostHold := s.kind == try && !s.isRerun && w.entry != Held // The barrier's row stops that try.
	switch {
	case claimsPosting && w.postings == 0:
		return errors.New("a posting is claimed that the account lacks")
	case (s.verdict == AlreadyHeld || s.verdict == RestoreHold) && (w.holds == 0 || s.posts()):
		return errors.New("a hold is claimed wrongly")
	case s.verdict != Proceed:
		return nil
	case isCancelled:
		return errors.New("a cancelled branch runs")
	case s.holds() && w.holds > 0 && !mayMissLostHold:
		return errors.New("the branch is held twice")
	case s.needsHold() && w.holds == 0:
		return errors.New("a confirm posts without a hold")
	case w.postings > 0 && (w.hasOutcome || w.entry == Posted):
		return errors.New("the branch runs although a row proves its posting")
	case s.posts() && w.postings > 0 && !s.isWithinLimit():
		return errors.New("the branch is posted twice")
	}
	return nil
}

// checkProgress returns how a verdict would stop more than it must.
func (s step) checkProgress() error {
	w, lost := s.before, s.before.loss()
	isInconclusive := lost.Count > 1 || lost.Count == 1 && w.isStopped && lost.Sum != fingerprint
	switch s.verdict {
	case StopForLostEntries, RestoreUnproven:
		if !isInconclusive {
			return errors.New("the account stops although the record is conclusive")
		}
		mustRestore := s.posts() && w.holds == 0 && s.repairs() || s.isCopy()
		if mustRestore && s.verdict != RestoreUnproven {
			return errors.New("lost entries cannot be restored")
		}
	case StopForLostOutcome, StopForSecondHold:
		if !w.isCompacted {
			return errors.New("the account stops although the branch was never compacted")
		}
	}
	hasReadCached := s.needed(NeedHistory) && !s.needed(NeedFreshHistory)
	if hasReadCached && (w.isStopped || s.repairs() && w.holds == 0) {
		return errors.New("a repair or a stopped account relies on an earlier read")
	}
	return nil
}

// checkCost returns which read a verdict should have saved.
func (s step) checkCost() error {
	w := s.before
	readsHistory := s.needed(NeedHistory, NeedFreshHistory)
	isNormal := s.sender.isOrdinary && !s.start.isHarmed && !w.isStopped && w.postings == 0
	isAlwaysCompared := w.checksEvery || w.isSmall && (!w.hasCompacted || w.isHome && s.kind == apply)
	isKnownNew := !isAlwaysCompared && (!w.isOvertaken || w.memory == "recent") || w.memory == "complete" && (w.isOvertaken || !w.hasCompacted)
	ignoresAge := w.isClosed || w.checksEvery
	switch {
	case isNormal && s.holds() && len(s.needs) > 0:
		return errors.New("an ordinary try reads")
	case isNormal && isKnownNew && readsHistory:
		return errors.New("an ordinary payment reads the history")
	case s.needed(NeedCompaction) && (!w.hasCompacted || s.isCopy()):
		return errors.New("the compaction is read in vain")
	case isNormal && !w.isOvertaken && !w.checksEvery && s.needed(NeedCompaction):
		return errors.New("the newest payment reads the compaction")
	case s.kind == copiedHold && readsHistory:
		return errors.New("the copy of a hold reads the history")
	case !s.needed(NeedGroup):
		return nil
	case w.group == "empty":
		return errors.New("an empty group is counted")
	case s.sender.isOrdinary && w.cutoff == "before" && !ignoresAge:
		return errors.New("a young transaction waits for a count")
	case s.isRerun && !s.isResent && w.group == "large" && !ignoresAge:
		return errors.New("a payment in an outage waits for a large count")
	}
	return nil
}

// explore sends every sender to every world, and returns the first fault.
func explore(decide decider) (steps int, _ error) {
	for start := range worlds(branches, 2) {
		for _, from := range senders {
			w := start
			for _, d := range from.deliveries {
				r, err := w.ask(decide, d)
				s := step{from, start, w, d, r}
				if err := errors.Join(err, s.checkMoney(), s.checkProgress(), s.checkCost()); err != nil {
					return steps, fmt.Errorf("%w\n%s sends %+v\nto %+v\nand gets %q", err, from.name, d, w, append(r.needs, r.verdict))
				}
				steps++
				var succeeds bool
				if w, succeeds = w.after(d, r.verdict); !succeeds {
					break
				}
			}
		}
	}
	return steps, nil
}

func TestNoSenderPostsTwiceInAnyWorld(t *testing.T) {
	steps, err := explore(Decide)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("checked %d deliveries", steps)
}

func TestTheExplorationCatchesTheRemovalOfEachRule(t *testing.T) {
	requireCaught := func(name string, rules []rule, doubts []doubt) {
		t.Run(name, func(t *testing.T) {
			_, err := explore(func(d Delivery, f Facts) Verdict { return decide(rules, doubts, d, f) })
			if err == nil {
				t.Fatal("the mutant without this row survives")
			}
			t.Log(err)
		})
	}
	for i, row := range rules {
		requireCaught(row.name, slices.Delete(slices.Clone(rules), i, i+1), doubts)
	}
	for i, row := range doubts {
		requireCaught(row.name, rules, slices.Delete(slices.Clone(doubts), i, i+1))
	}
}

// everyDelivery includes the combinations of marks that no sender uses.
func everyDelivery() (all []Delivery) {
	for k := try; k <= copiedPosting; k++ {
		for _, label := range []int64{0, firstLabel, laterLabel} {
			for bits := range 1 << 7 {
				is := func(n int) bool { return bits>>n&1 == 1 }
				all = append(all, Delivery{k, label, is(0), is(1), is(2), is(3), is(4), is(5), is(6)})
			}
		}
	}
	return all
}

// A restore, a compaction and a failover delete no proof. The verdict then depends on no mark, label, clock or memory.
func TestWithoutLostRowsOnlyTheBranchsOwnRowsDecide(t *testing.T) {
	deliveries := everyDelivery()
	for w := range worlds(slices.DeleteFunc(slices.Clone(branches), func(b branch) bool { return b.isHarmed }), 0) {
		isUsual := !w.isStopped && !w.isClosed && !w.checksEvery && w.isHome && w.isOvertaken && w.memory == "forgetful" && w.group != "small"
		if testing.Short() && !isUsual {
			continue
		}
		for _, d := range deliveries {
			r, err := w.ask(Decide, d)
			if want := verdictOfRows(w.branch, d); err != nil || r.verdict != want {
				t.Fatalf("%+v to %+v: got %q, want %q; error: %v", d, w, r.verdict, want, err)
			}
		}
	}
}

func verdictOfRows(b branch, d Delivery) Verdict {
	switch {
	case b.hasOutcome:
		return AlreadyAnswered
	case b.postings > 0:
		return AlreadyPosted
	case b.entry == Voided, b.entry == VoidedAndCompacted && (d.kind == try || d.kind == hold):
		return Cancelled
	case b.holds > 0 && d.holds():
		return AlreadyHeld
	case b.holds == 0 && d.needsHold():
		return NotTried
	}
	return Proceed
}

func TestADeliveryHasTheMarksOfItsCall(t *testing.T) {
	moved := barrier.Fence{Epoch: 2 * barrier.RegionsFrom}
	for want, call := range map[Delivery]barrier.Call{
		{kind: try}: {Op: barrier.OpTry},
		{kind: try, isRerun: true, isFenced: true}:                    {Op: barrier.OpTry, Rerun: true, Fence: barrier.Fence{Epoch: barrier.RegionsFrom}},
		{kind: confirm, label: 5, isFenced: true, slotHasMoved: true}: {Op: barrier.OpConfirm, BegunMillis: 5, Fence: moved},
		{kind: hold, isResent: true}:                                  {Op: barrier.OpTry, Apply: true, Resent: true},
		{kind: apply, isRepair: true, label: MaxLabel}:                {Op: barrier.OpConfirm, Apply: true, Repair: true, BegunMillis: 2 * MaxLabel},
		{kind: apply, isRestore: true}:                                {Op: barrier.OpConfirm, Apply: true, Restore: true},
	} {
		if got := Of(&call); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
