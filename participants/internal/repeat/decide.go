// Package repeat decides whether a replicated account has already posted a branch. It is pure.
//
// A branch is one account's part of a transaction. The transaction's id (gid) and a branch id identify it.
// Every region has the account, and the one that takes its tries is its home.
//
//   - A try holds a branch's money, and a confirm posts that hold.
//   - An apply posts the branch from the coordinator's journal, with or without a hold.
//   - A settlement confirms a hold by its ids alone, after a failover has lost the rest of the transaction.
//   - A copy is another region's entry, which a handover or a recovery brings.
//
// Any of them may arrive again, at any time and from another sender. A sender that knows this to be possible marks its delivery:
// as resent, as a rerun of the gid, as a repair, or as the restoring of an entry. delivery.go and facts.go describe each field.
//
// # What an account stores
//
// One local transaction, under the account's lock, moves a branch's money and writes three proofs of that:
//  1. The barrier's rows, one for each call that has run, or their shorter and permanent form, an outcome line.
//     The barrier answers a call that finds its rows, before Decide is asked.
//  2. The branch's entry, which says held, posted or voided.
//  3. The account's checksummed record. It has the number of its postings, the sum of their fingerprints and their highest label.
//     A fingerprint is a 64-bit hash of the branch. A label is the time at which its transaction began, and every sender gives the same.
//
// # Why a repeated confirm posts once
//
// After a restore. A backup is one past state of the database, so it has a posting's money and all three proofs, or none of them.
// With them, part 1 of the rules answers the repeat. Without them, the repeat is this database's first posting of the branch.
// If the backup lacks the hold too, the confirm fails, and the recovery's apply makes that first posting.
// What a process remembers cannot mislead it: a memory counts only while its fingerprints add up to the locked record.
//
// After a compaction. The transaction that deletes an entry writes a permanent outcome line. That line then stands for the entry,
// so part 1 still answers. Lines are stored in groups, and a group's tally counts them. The record sums the compacted postings apart.
//
// After a failover. Every region has its own copy of the account, with its own proofs. The old home's confirm, replication's apply
// and the new home's apply all name the same branch. Whichever reaches a database first posts there, and part 1 answers the rest.
// If the failover has lost the transaction, a client may run the same gid again under a new label. Part 1 finds a posting by its
// gid and branch id, whatever its label.
//
// None of that depends on a clock, or on what a sender says. Parts 2 to 4 matter only if the first two proofs were deleted by SQL,
// or restored apart from the record. They then compare the record with the entries, and stop the account if that is inconclusive.
// A stopped account fails such calls until it is repaired. A blocked account, by contrast, differs from another region's.
// The rules that say "Limit" are the only ways to a second posting, and each needs such a loss.
package repeat

import "slices"

// clockMarginMillis allows for the difference between the clocks of a compaction and of the coordinators.
const clockMarginMillis = 60_000

// Decide returns the verdict of the first rule that applies, or Proceed if none does.
// Proceed holds or posts the branch, and no other verdict does. A verdict that begins with Need asks the caller to add a fact.
func Decide(d Delivery, f Facts) Verdict { return decide(rules, doubts, d, f) }

func decide(rules []rule, doubts []doubt, d Delivery, f Facts) Verdict {
	s := &situation{Delivery: d, Facts: f}
	s.isDoubted = slices.ContainsFunc(doubts, func(row doubt) bool { return row.applies(s) })
	for _, row := range rules {
		if row.applies(s) {
			return row.verdict
		}
	}
	return Proceed
}

type situation struct {
	Delivery
	Facts
	// isDoubted means that one of the doubts applies.
	isDoubted bool
}

type rule struct {
	name    string
	verdict Verdict
	applies func(*situation) bool
}

var rules = []rule{
	// Part 1: the branch's own rows.

	// An outcome line and a posted entry are each written with the money, and a posting is final. Either one proves the posting.
	{"outcome", AlreadyAnswered, func(s *situation) bool { return s.HasOutcome }},
	{"posted entry", AlreadyPosted, func(s *situation) bool { return s.Entry == Posted }},
	// A cancel is final too, unless a recovery removes it because another region has committed the transaction. A recovery cannot
	// remove a compacted cancel's line, so that line must let its apply pass. The barrier's rows stop every other posting.
	{"voided entry", Cancelled, func(s *situation) bool { return s.Entry == Voided }},
	{"compacted cancel", Cancelled, func(s *situation) bool { return s.Entry == VoidedAndCompacted && s.holds() && !s.isCopy() }},
	{"pending entry", AlreadyHeld, func(s *situation) bool { return s.Entry == Held && s.holds() }},
	// A hold posts nothing, and the rules run again when it is posted. So an ordinary try reads nothing more.
	{"ordinary try", Proceed, func(s *situation) bool { return s.holds() && !s.isDoubted }},
	// The record also sums the fingerprints of its holds. That sum identifies one lost hold, which must not be held again.
	{"read the holds", NeedLostHold, func(s *situation) bool { return s.Entry != Held && s.LostHold == Unread }},
	{"lost hold", RestoreHold, func(s *situation) bool { return s.holds() && s.hasHold() }},
	// Only the transaction's record, or another region's entry, may post a branch that has no hold.
	{"confirm without a hold", NotTried, func(s *situation) bool { return s.needsHold() && !s.hasHold() }},

	// Part 2: the deliveries that need no comparison. The branch has no proof of a posting from here on.

	// A handover moves the holds as they are, and each is checked when it is confirmed in its new home. Limit: the copy of a posting
	// ends a hold unchecked. If that is a second hold, the account differs from its source, and the comparison that ends every
	// handover and recovery blocks the account.
	{"copy of a hold", Proceed, func(s *situation) bool { return s.isCopy() && (s.holds() || s.hasHold()) }},
	{"read the memory", NeedMemory, func(s *situation) bool { return s.Memory.LacksBranch == Unread && s.memoryMayHelp() }},
	// Fingerprints that add up to the record are exactly its postings, whatever has happened to the rows. A marked delivery and
	// a stopped account read the entries anyway, so that a repair or a recovery notices a loss, and the end of one.
	{"complete memory", Proceed, func(s *situation) bool { return s.trustsMemory() && s.Memory.IsComplete && s.Memory.LacksBranch == Yes }},
	{"read the home", NeedHome, func(s *situation) bool { return s.IsHome == Unread && s.mayBeMissedAtHome() }},
	// No doubt applies, so the account has not posted the branch under this label, and its sender knows of no other label.
	// Limit: a gid that every region has forgotten runs again without a mark, and an older release may repeat a call without a label
	// or post without recording one. At a large or compacted account, only ChecksEveryPosting finds those repeats.
	{"no doubt", Proceed, func(s *situation) bool { return !s.isDoubted }},

	// Part 3: the record, less the intact entries, is the set of postings whose entries are lost.

	// A repair must see the entries that earlier repairs have restored, and so must a stopped account.
	{"read the entries now", NeedFreshHistory, func(s *situation) bool { return s.needsFreshHistory() && !s.hasFinalHistory() }},
	{"read the entries", NeedHistory, func(s *situation) bool { return s.History.Source == NotRead }},
	// Limit: a copy cannot wait for a long history. The comparison of the regions blocks the account after a repeat, as above.
	{"no time to read", Proceed, func(s *situation) bool { return s.History.Source == TooLong }},
	// The lost postings are exactly this branch, so the account has its money.
	{"only this entry is lost", RestoreEntry, func(s *situation) bool { return s.History.Lost.Sum == s.Fingerprint }},
	// A sum does not say whether the branch is one of several lost postings, so no money moves. A sender that restores entries
	// writes this one: the last of them meets the rule above, which proves them all. Any other sender fails, and repeats its call.
	{"one of several to restore", RestoreUnproven, func(s *situation) bool { return s.hasLostSeveral() && s.restoresEntries() }},
	{"several are lost", StopForLostEntries, (*situation).hasLostSeveral},

	// Part 4: the branch is none of the uncompacted postings. It may be a compacted one whose outcome line was deleted.

	// Limit: a copy counts no group. The comparison of the regions blocks the account after a repeat, as above.
	{"nothing is compacted", Proceed, func(s *situation) bool { return !s.HasCompacted || s.isCopy() }},
	// HighestLabel covers the compacted postings too, so a delivery that was doubted only for its rows is none of them.
	{"new label", Proceed, func(s *situation) bool { return s.hasNewLabel() && !s.isMarked() && !s.ChecksEveryPosting }},
	{"read the compaction", NeedCompaction, func(s *situation) bool { return !s.Compaction.IsRead }},
	// A try may have run while the line was lost, and the line may be back. The line names no amount, so the hold may be a repeat or
	// another request. Posting the former moves its money twice, and releasing the latter lets its other branches post alone.
	// A recovery is the exception, because it copies the lines before the postings that they describe.
	{"read the line behind a hold", NeedCompactedBehindHold, func(s *situation) bool { return s.mayHideOutcome() && s.CompactedBehindHold == Unread }},
	{"read the recovery", NeedRecovering, func(s *situation) bool { return s.CompactedBehindHold == Yes && s.IsRecovering == Unread }},
	{"line of a recovery", Proceed, func(s *situation) bool { return s.CompactedBehindHold == Yes && s.IsRecovering == Yes }},
	{"line behind a hold", StopForSecondHold, func(s *situation) bool { return s.CompactedBehindHold == Yes }},
	// A transaction that began after the last cutoff is not compacted. Limit: this compares a label with another machine's clock.
	{"too young", Proceed, func(s *situation) bool { return !s.mayBeCompacted() }},
	{"empty group", Proceed, func(s *situation) bool { return s.Compaction.GroupIsEmpty }},
	// Limit: every payment may be marked as a rerun for a whole outage, and they cannot all wait for one count after another.
	{"rerun in a large group", Proceed, func(s *situation) bool { return s.Compaction.GroupIsLarge && s.isOnlyRerun() }},
	// A group that matches its tally has lost no line, so the branch was never compacted.
	{"count the group", NeedGroup, func(s *situation) bool { return s.GroupIsDamaged == Unread }},
	{"damaged group", StopForLostOutcome, func(s *situation) bool { return s.GroupIsDamaged == Yes }},
}

// doubt is a reason to compare the record with the entries. The comparison is always safe, but too slow for every payment.
type doubt struct {
	name    string
	applies func(*situation) bool
}

var doubts = []doubt{
	// The comparison is cheap, or the operator has asked for it.
	{"always compared", (*situation).isAlwaysCompared},
	// Every posting raises HighestLabel to its label, so a higher label was never posted. A lower one may be an exact copy of an
	// earlier call, unless the process remembers all postings with such labels. This compares labels only with each other.
	{"overtaken label", func(s *situation) bool { return s.isOvertaken() && !s.isExcludedByMemory() }},
	// A second run has a new label, and an older release has recorded no labels. So senders mark what may follow another delivery.
	// If the branch is held, its try had the mark, and was compared then.
	{"marked", func(s *situation) bool { return s.isMarked() && s.Entry != Held }},
	// A client's try has no marks, so its posting makes up for that. After a failover, every apply at the new home is marked as
	// resent, so that mark is ignored here.
	{"marked after a client's try", func(s *situation) bool { return s.IsClientsHold && (s.isRerun || s.repairs() || s.kind == settlement) }},
	// An older coordinator sends neither labels nor marks. Its confirm is trusted only for its own try, and only in the slot's
	// first epoch, because no failover has lost a record by then.
	{"older sender of a record", func(s *situation) bool { return s.label == 0 && (s.kind == hold || s.kind == apply) }},
	{"older confirm", func(s *situation) bool {
		return s.isOlderConfirm() && (s.slotHasMoved || s.IsClientsHold && s.isFenced)
	}},
	// The branch's own rows show that something was deleted or altered.
	{"harmed entry", func(s *situation) bool { return s.posts() && (s.Entry == Altered || s.LostHold == Yes) }},
	{"missing at the home", func(s *situation) bool { return s.mayBeMissedAtHome() && s.IsHome == Yes }},
}

func (s *situation) hasHold() bool { return s.Entry == Held || s.LostHold == Yes }

func (s *situation) isAlwaysCompared() bool {
	isCheap := s.IsSmall && !s.HasCompacted
	return s.posts() && (isCheap || s.ChecksEveryPosting)
}

func (s *situation) isOvertaken() bool { return s.posts() && s.label > 0 && s.label <= s.HighestLabel }

func (s *situation) isExcludedByMemory() bool {
	return s.Memory.LacksBranch == Yes && (s.Memory.IsComplete || s.label > s.Memory.Floor)
}

// hasNewLabel reports whether the account has provably not posted the branch under the delivery's label.
func (s *situation) hasNewLabel() bool {
	return s.posts() && s.label > 0 && (!s.isOvertaken() || s.isExcludedByMemory())
}

func (s *situation) trustsMemory() bool { return !s.isMarked() && !s.IsStopped }

func (s *situation) memoryMayHelp() bool {
	return s.isOvertaken() || s.isAlwaysCompared() && s.trustsMemory()
}

func (s *situation) isOlderConfirm() bool { return s.kind == confirm && s.label == 0 }

// mayBeMissedAtHome reports whether an unmarked apply has found no hold. At the home it follows the confirm, so it should have found
// the posting. That is worth a comparison if the barrier has the try, or if the account is small.
func (s *situation) mayBeMissedAtHome() bool {
	return s.kind == apply && !s.isMarked() && !s.hasHold() && (s.wasTried || s.IsSmall)
}

func (s *situation) needsFreshHistory() bool {
	return s.IsStopped || s.isRestore || s.isRepair && !s.hasHold()
}

func (s *situation) hasFinalHistory() bool {
	return s.History.Source == Fresh || s.History.Source == TooLong
}

// hasLostSeveral reports whether the branch may be among the lost postings. One lost posting with another fingerprint rules that
// out, unless the account is stopped: it may then have entries without their money, which falsify the count.
func (s *situation) hasLostSeveral() bool {
	isOneOther := s.History.Lost.Count == 1 && !s.IsStopped
	return s.History.Lost.Sum != 0 && !isOneOther
}

// restoresEntries reports whether a posting without a hold is more likely a lost one than a new one, or cannot be repeated.
// An older release does not mark its repairs, and a copy's barrier row is already written.
func (s *situation) restoresEntries() bool {
	isOlderRepair := s.label == 0 && s.mayBeMissedAtHome() && s.IsHome == Yes
	return s.posts() && !s.hasHold() && (s.repairs() || isOlderRepair || s.Entry == Altered || s.isCopy())
}

// mayHideOutcome reports whether a hold is about to be posted whose outcome line is worth a read.
func (s *situation) mayHideOutcome() bool { return s.hasHold() && (s.mayBeCompacted() || s.isMarked()) }

// mayBeCompacted reports whether the branch may be old enough. A rerun's label says nothing about the first run's age.
func (s *situation) mayBeCompacted() bool { return s.ignoresAge() || s.isRerun || !s.isProvenYoung() }

func (s *situation) ignoresAge() bool { return s.IsClosed || s.posts() && s.ChecksEveryPosting }

func (s *situation) isProvenYoung() bool {
	return s.Compaction.HasCutoff && s.label >= s.Compaction.Cutoff+clockMarginMillis
}

// isOnlyRerun reports whether the rerun mark is the only sign of a compacted branch. An unknown age is a further sign only with
// a further mark.
func (s *situation) isOnlyRerun() bool {
	isAgeUnknown := s.label == 0 || !s.Compaction.HasCutoff
	hasFurtherMark := s.isResent || s.repairs()
	return s.isRerun && !s.ignoresAge() && (s.isProvenYoung() || isAgeUnknown && !hasFurtherMark)
}
