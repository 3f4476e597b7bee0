//go:build servers

package spec

import "testing"

func TestASagaSurvivesARegion(t *testing.T) {
	searchAll(t, "saga.pml", []world{
		{name: "an irreversible last step", quick: true},
		{name: "a prepared saga with a timeout", define: "PREPARED TIMEOUT"},
		{name: "a pinned step", define: "PINNED", quick: true},
		{name: "a step that waits", define: "WAITING", quick: true},
		{name: "an incomplete failover", define: "STALE TIMEOUT"},

		// The manual names these two limits, which hold for every coordinator.
		{name: "a step can refuse and has no compensation", define: "LAST_REFUSES", violates: "atomicity", quick: true},
		{name: "a timeout follows an irreversible step", define: "TIMEOUT IRREVERSIBLE", violates: "atomicity", quick: true},

		mutant("only the begin is stored", "MUTANT=ONLY_BEGIN", "atomicity|refunded"),
		mutant("a failover aborts it", "MUTANT=ABORT_ON_FAILOVER", "atomicity"),
		mutant("progress is recorded in the background", "MUTANT=RECORD_LATER TIMEOUT", "atomicity|refunded"),
		mutant("a write needs a new branch", "MUTANT=COUNT_BRANCHES PREPARED", "atomicity|finished"),
		mutant("writes are not ordered", "MUTANT=UNORDERED TIMEOUT", "atomicity|refunded"),
		mutant("the decision has no statuses", "MUTANT=NO_STATUSES PINNED", "refunded"),
		mutant("a refused step is not compensated", "MUTANT=SKIP_REFUSED", "atomicity|refunded"),
		mutant("a hand-back awaits the decision", "MUTANT=AWAIT_DECISION WAITING", "rejoins"),
		mutant("orphans are kept", "MUTANT=KEEP_ORPHANS", "cleared"),
		mutant("an orphan is reported as absent", "MUTANT=TRUST_ABSENT", "absent"),
		mutant("it resumes after any failover", "MUTANT=RESUME_ALWAYS STALE TIMEOUT", "atomicity|absent"),
		mutant("an earlier holder's decision is not fenced", "MUTANT=UNFENCED_DECISION TIMEOUT", "atomicity|refunded"),
	})
}

func TestAWorkflowSurvivesARegion(t *testing.T) {
	searchAll(t, "workflow.pml", []world{
		{name: "a step and a failover", quick: true},

		mutant("a deposed region hands out its progress", "MUTANT=TRUST_LOCAL_PROGRESS", "atomicity|durable"),
		mutant("a step is stored only in its region", "MUTANT=STEP_ONLY_LOCAL", "atomicity|durable"),
	})
}
