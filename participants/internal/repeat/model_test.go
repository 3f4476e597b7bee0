package repeat

import (
	"fmt"
	"iter"
	"slices"
)

// This file models one branch at one account. The model knows what has really happened, and derives the facts from that.

const (
	fingerprint = 7
	// firstLabel is the label of the branch's first run, and laterLabel that of a second run.
	firstLabel = 1_000_000
	laterLabel = 9_000_000
)

// branch is the truth about the branch, and what is left of its rows.
type branch struct {
	name            string
	postings, holds int
	isCompacted     bool

	entry         Entry
	isClientsHold bool
	hasOutcome    bool
	// hasLine means that the table has the line of a compacted posting. isRecovering means that a recovery has copied it.
	hasLine, isRecovering bool
	// isHarmed means that rows were deleted or altered.
	isHarmed bool
}

var branches = []branch{
	{name: "new"},
	{name: "held", holds: 1, entry: Held},
	{name: "held by a client", holds: 1, entry: Held, isClientsHold: true},
	{name: "held in a recovery", holds: 1, entry: Held, hasLine: true, isRecovering: true},
	{name: "posted", postings: 1, entry: Posted, hasOutcome: true},
	{name: "compacted", postings: 1, isCompacted: true, entry: Posted, hasLine: true},
	{name: "cancelled", entry: Voided},
	{name: "cancelled and compacted", entry: VoidedAndCompacted},
	{name: "held, entry lost", holds: 1, isHarmed: true},
	{name: "posted, entry lost", postings: 1, hasOutcome: true, isHarmed: true},
	{name: "posted, outcome lost", postings: 1, entry: Posted, isHarmed: true},
	{name: "posted, all lost", postings: 1, isHarmed: true},
	{name: "posted, entry altered", postings: 1, entry: Altered, isHarmed: true},
	{name: "compacted, line lost", postings: 1, isCompacted: true, isHarmed: true},
	{name: "compacted, held again, line restored", postings: 1, isCompacted: true, holds: 1, entry: Held, isClientsHold: true, hasLine: true, isHarmed: true},
}

// world is a branch with its account, its database and its process.
type world struct {
	branch
	othersLost int
	// memory is none, recent, forgetful or complete. cutoff is unknown, or before or after the first run. group is empty, small or large.
	memory, cutoff, group string

	isSmall, hasCompacted, checksEvery, isOvertaken, isHome, isClosed, isStopped bool
}

// worlds yields every possible world with one of some branches and at most some other lost entries.
func worlds(branches []branch, maxOthersLost int) iter.Seq[world] {
	return func(yield func(world) bool) {
		for bits := range 1 << 7 {
			is := func(n int) bool { return bits>>n&1 == 1 }
			w := world{isSmall: is(0), hasCompacted: is(1), isOvertaken: is(2), isHome: is(3), checksEvery: is(4), isClosed: is(5), isStopped: is(6)}
			for _, w.branch = range branches {
				for w.othersLost = 0; w.othersLost <= maxOthersLost; w.othersLost++ {
					if !w.yieldVariants(yield) {
						return
					}
				}
			}
		}
	}
}

func (w world) yieldVariants(yield func(world) bool) bool {
	for _, w.memory = range []string{"none", "recent", "forgetful", "complete"} {
		for _, w.cutoff = range []string{"unknown", "before", "after"} {
			for _, w.group = range []string{"empty", "small", "large"} {
				if w.isPossible() && !yield(w) {
					return false
				}
			}
		}
	}
	return true
}

func (w world) isPossible() bool {
	if !w.hasCompacted {
		return !w.isCompacted && !w.hasLine && !w.isClosed && w.cutoff == "unknown" && w.group == "empty"
	}
	return !w.isCompacted || w.group != "empty" && (w.cutoff != "before" || w.isClosed)
}

func (w world) loss() (lost Loss) {
	for i := range w.othersLost {
		lost = Loss{lost.Sum + int64(1000*(i+1)), lost.Count + 1}
	}
	if w.postings > 0 && !w.isCompacted && w.entry != Posted {
		lost = Loss{lost.Sum + fingerprint, lost.Count + 1}
	}
	return lost
}

func (w world) storedFacts() Facts {
	f := Facts{Fingerprint: fingerprint, HasOutcome: w.hasOutcome, Entry: w.entry, IsClientsHold: w.isClientsHold && w.entry == Held,
		HighestLabel: firstLabel - 1, IsSmall: w.isSmall, HasCompacted: w.hasCompacted, IsClosed: w.isClosed, IsStopped: w.isStopped,
		ChecksEveryPosting: w.checksEvery}
	if w.postings > 0 || w.isOvertaken {
		f.HighestLabel = firstLabel
	}
	return f
}

// supply adds the fact that a verdict asks for, and reports whether the verdict asks for one.
func (w world) supply(f *Facts, need Verdict, d Delivery) bool {
	switch need {
	case NeedLostHold:
		f.LostHold = AnswerOf(w.holds > 0 && w.entry != Held)
	case NeedHome:
		f.IsHome = AnswerOf(w.isHome)
	case NeedMemory:
		f.Memory = map[string]Memory{
			"none":      {LacksBranch: No},
			"recent":    {LacksBranch: AnswerOf(w.postings == 0), Floor: firstLabel - 1},
			"forgetful": {LacksBranch: Yes, Floor: firstLabel},
			"complete":  {LacksBranch: AnswerOf(w.postings == 0), IsComplete: true},
		}[w.memory]
	case NeedHistory, NeedFreshHistory:
		f.History = w.history(need, d)
	case NeedCompaction:
		cutoff := map[string]int64{"before": 1, "after": firstLabel + 1}[w.cutoff]
		f.Compaction = Compaction{IsRead: true, Cutoff: cutoff, HasCutoff: cutoff != 0, GroupIsEmpty: w.group == "empty", GroupIsLarge: w.group == "large"}
	case NeedCompactedBehindHold:
		f.CompactedBehindHold = AnswerOf(w.hasLine)
	case NeedRecovering:
		f.IsRecovering = AnswerOf(w.isRecovering)
	case NeedGroup:
		f.GroupIsDamaged = AnswerOf(w.isCompacted && !w.hasLine)
	default:
		return false
	}
	return true
}

func (w world) history(need Verdict, d Delivery) History {
	switch {
	case d.isCopy() && !w.isSmall:
		return History{TooLong, Loss{Sum: 123_456, Count: 500}} // No entry has been subtracted.
	case need == NeedHistory && !w.isSmall:
		return History{Cached, w.loss()}
	}
	return History{Fresh, w.loss()}
}

// result is a final verdict, with the facts that were asked for.
type result struct {
	verdict Verdict
	needs   []Verdict
}

func (r result) needed(needs ...Verdict) bool {
	return slices.ContainsFunc(needs, func(need Verdict) bool { return slices.Contains(r.needs, need) })
}

type decider func(Delivery, Facts) Verdict

func (w world) ask(decide decider, d Delivery) (r result, _ error) {
	f := w.storedFacts()
	for r.verdict = decide(d, f); w.supply(&f, r.verdict, d); r.verdict = decide(d, f) {
		if r.needed(r.verdict) {
			return r, fmt.Errorf("%q is asked twice", r.verdict)
		}
		r.needs = append(r.needs, r.verdict)
	}
	return r, nil
}

// after returns the world once a verdict is carried out, and whether the call has succeeded.
func (w world) after(d Delivery, verdict Verdict) (_ world, succeeds bool) {
	switch {
	case verdict == Proceed && d.holds():
		w.holds++
		w.entry, w.isClientsHold = Held, d.kind == try && !d.isFenced
	case verdict == Proceed:
		w.postings++
		w.entry, w.holds = Posted, max(w.holds-1, 0)
	case verdict == RestoreHold:
		w.entry = Held
	case verdict == RestoreEntry, verdict == RestoreUnproven:
		w.entry, w.holds, w.isStopped = Posted, 0, verdict == RestoreUnproven
	case verdict != AlreadyAnswered && verdict != AlreadyPosted && verdict != AlreadyHeld:
		return w, false
	}
	return w, true
}
