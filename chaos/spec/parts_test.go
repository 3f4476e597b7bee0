//go:build servers

package spec

import "testing"

// This file searches the models of what keeps one bad part from stopping its region. A live search also checks every assertion.

func TestADatabaseIsAdmittedWithoutASilentRegion(t *testing.T) {
	searchAll(t, "checkpoint.pml", []world{
		{name: "a restart, a clone or a snapshot", live: true, quick: true},

		mutant("only the local witnesses are asked", "MUTANT=TRUST_WITNESSES", "defined"),
		mutant("a checkpoint does not compare the bindings", "MUTANT=UNGUARDED_CHECKPOINT", "defined"),
		mutant("the checkpoints are read only before the token is stored", "MUTANT=READ_BEFORE_TOKEN", "defined"),
		mutant("a rejoin's blocks have no checkpoint", "MUTANT=FORGET_BLOCKS", "funded"),
		mutant("it is admitted while both regions have slots", "MUTANT=ADMIT_WITH_SLOTS", "funded"),
		mutant("the silent region's calls are not replayed", "MUTANT=NO_REPLAY", "funded"),
		mutant("tries are allowed during the replay", "MUTANT=TRY_DURING_REPLAY", "funded"),
		mutant("applied postings are replayed as first deliveries", "MUTANT=REPLAY_APPLIED", "once"),
		mutant("it awaits every owner", "MUTANT=AWAIT_OWNERS", "resumes"),
	})
}

func TestADatabaseThatIsSetAsideCatchesUpAlone(t *testing.T) {
	searchAll(t, "aside.pml", []world{
		{name: "three faults", define: "FAULTS=3", quick: true},
		{name: "no livelock", define: "FAULTS=2", live: true, quick: true},
		{name: "four faults", define: "FAULTS=4", large: true},

		mutant("a dead database is skipped, and adopts when it answers", "MUTANT=ADOPT_WHEN_ANSWERING", "complete"),
		mutant("a page is kept without comparing the roster", "MUTANT=KEEP_UNCOMPARED", "complete"),
		mutant("a freeze is confirmed while a region that is out has slots", "MUTANT=CONFIRM_BEFORE_TAKEOVER", "complete"),
		mutant("a posting is skipped by an old reading", "MUTANT=SKIP_POSTING_BY_CACHE", "complete"),
		mutant("a freeze is skipped by an old reading", "MUTANT=SKIP_FREEZE_BY_CACHE", "complete"),
		mutant("the source is copied before the skipping ends", "MUTANT=COPY_WHILE_SKIPPED", "complete"),
		mutant("the last replica is set aside", "MUTANT=SET_LAST_ASIDE FAULTS=4", "resumes"),
		mutant("a rejoin awaits a dead database", "MUTANT=AWAIT_DEAD", "rejoins"),
	})
}

func TestReadsAndTriesSeeEveryAcknowledgedCommit(t *testing.T) {
	searchAll(t, "reads.pml", []world{
		{name: "two credits and a failover", live: true, quick: true},

		mutant("only the local confirms are sent", "MUTANT=FLUSH_LOCALLY", "fresh"),
		mutant("only the account's epoch is confirmed", "MUTANT=CONFIRM_ONLY_ACCOUNT", "fresh"),
		mutant("a settled commit is not awaited", "MUTANT=TRUST_SETTLED", "fresh"),
		mutant("an inquiry outlasts the account's epoch", "MUTANT=KEEP_INQUIRY", "fresh"),
		mutant("undecided holds are awaited", "MUTANT=AWAIT_UNDECIDED", "answered"),
		mutant("a refusal stands if the read meets no commit", "MUTANT=NO_SECOND_TRY", "spendable"),
		mutant("a former home's second refusal stands", "MUTANT=IGNORE_NEW_HOME", "spendable"),
		mutant("a blocked account is read", "MUTANT=READ_BLOCKED", "fresh"),
	})
}

func TestReplicasDoNotWaitForTheFinish(t *testing.T) {
	searchAll(t, "unfinished.pml", []world{
		{name: "a credit, a message and a void", live: true, quick: true},

		mutant("a branch is posted at the decision", "MUTANT=APPLY_AT_DECISION", "conserved"),
		mutant("a branch is posted only at the finish", "MUTANT=AWAIT_FINISH", "replicated"),
	})
}

func TestADamagedAccountIsBlockedAlone(t *testing.T) {
	searchAll(t, "damaged.pml", []world{
		{name: "a rejoin and a promotion", live: true, quick: true},

		mutant("only debits are blocked", "MUTANT=BLOCK_ONLY_DEBITS", "defined"),
		mutant("only listed failures are blocked", "MUTANT=BLOCK_ONLY_LISTED", "funded"),
		mutant("the region rejoins before the block is stored", "MUTANT=REJOIN_BEFORE_BLOCK", "funded"),
		mutant("a promotion ends the block", "MUTANT=UNBLOCK_AT_PROMOTION", "funded"),
		mutant("the rejoin awaits a repair", "MUTANT=AWAIT_REPAIR", "rejoins"),
	})
}

func TestARejectedRowWaitsAlone(t *testing.T) {
	searchAll(t, "waiting.pml", []world{
		{name: "two openings with one unique value", live: true, quick: true},

		mutant("the apply fails, and is retried", "MUTANT=FAIL_THE_APPLY", "posted"),
		mutant("the row is upserted", "MUTANT=UPSERT", "usable"),
		mutant("a waiting row counts as damage", "MUTANT=WAITING_IS_DAMAGE", "usable"),
		mutant("the row is listed in a later transaction", "MUTANT=LIST_AFTERWARDS", "usable"),
		mutant("a waiting row is not retried", "MUTANT=NEVER_RETRY", "shown"),
		mutant("a deleted row is inserted again", "MUTANT=REINSERT_DELETED", "erased"),
	})
}
