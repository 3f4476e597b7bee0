//go:build servers

package spec

import "testing"

func mutant(name, define, violates string) world {
	return world{name: name, define: define, violates: violates, quick: true}
}

func TestSurvivingARegionHolds(t *testing.T) {
	searchAll(t, "survive.pml", []world{
		{name: "two debits", define: "CLIENT", quick: true},
		{name: "a second loss", define: "TXS=1 FAULTS=2 DEFINE RESTART", quick: true},
		{name: "a message", define: "MESSAGE TXS=2 FAULTS=2", quick: true},
		{name: "entering, leaving and restoring", define: "ENTER DEFINE TXS=2 FAULTS=2", quick: true},
		{name: "no livelock", define: "TXS=2 FAULTS=2", live: true, quick: true},
		{name: "a covered region and a definition", define: "COVER DEFINE TXS=0 FAULTS=3", quick: true},
		{name: "a covered region's database restarts", define: "COVER RESTART TXS=0 FAULTS=3", quick: true},
		{name: "an old journal and a second loss", define: "ROLLBACK TXS=1 FAULTS=2", quick: true},
		{name: "a journal is rolled back during a takeover", define: "ROLLBACK NO_RESTART TXS=1", quick: true},
		{name: "no livelock with an old journal", define: "ROLLBACK TXS=2 FAULTS=2", live: true, quick: true},

		{name: "two debits and three faults", define: "FAULTS=3", large: true},
		{name: "a client's debit and three faults", define: "CLIENT FAULTS=3", large: true},
		{name: "entering with two debits", define: "ENTER CLIENT FAULTS=2", large: true},
		{name: "an old journal and two debits", define: "ROLLBACK", large: true},
		{name: "an old journal and three faults", define: "ROLLBACK TXS=1 FAULTS=3", large: true},
		{name: "a covered region and a message", define: "COVER MESSAGE TXS=2 FAULTS=2", large: true},
	})
}

// These worlds break no rule. Each has a fault that the protocol does not survive.
func TestEachLimitOfSurvivalViolatesAProperty(t *testing.T) {
	searchAll(t, "survive.pml", []world{
		{name: "a covered region with slots restarts its database", define: "DEMAND_SHARED COVER RESTART TXS=0 FAULTS=3", violates: "resumes", quick: true},
	})
}

func TestEachBrokenRuleOfSurvivalViolatesAProperty(t *testing.T) {
	searchAll(t, "survive.pml", []world{
		mutant("the proof covers only the account's slot", "MUTANT=ONE_SLOT_PROOF MAY_STALL ENTER TXS=2", "durable|fresh"),
		mutant("the proof trusts flags", "MUTANT=TRUST_FLAGS ENTER TXS=1", "durable"),
		mutant("an account is promoted before all slots are taken", "MUTANT=PROMOTE_EARLY", "funded|fresh"),
		mutant("a client's try at a deposed home counts", "MUTANT=TRUST_CLIENT CLIENT", "funded"),
		mutant("a definition is acknowledged undelivered", "MUTANT=ACK_UNDELIVERED DEFINE TXS=0", "defined"),
		mutant("an outdated region is promoted", "MUTANT=PROMOTE_OUT MAY_STALL TXS=1 FAULTS=2", "durable"),
		mutant("both regions depose each other", "MUTANT=BLIND_ROSTER TXS=0 FAULTS=2", "resumes"),
		mutant("a restored arbiter's silence is trusted", "MUTANT=TRUST_RESTORED ENTER TXS=1 FAULTS=2", "durable"),
		mutant("the failover awaits a healthy target", "MUTANT=AWAIT_HEALTHY RESTART TXS=0 FAULTS=2", "resumes"),
		mutant("a prepared message is not in the arbiter", "MUTANT=NO_ROW MESSAGE TXS=2", "atomicity"),
		mutant("the survivor aborts a prepared message", "MUTANT=ABORT_MESSAGE MESSAGE TXS=2", "atomicity"),
		mutant("a registered branch is not in the arbiter", "MUTANT=NO_ROW CLIENT TXS=2", "atomicity"),
		mutant("trimming skips an out region at once", "MUTANT=TRIM_AT_ONCE TXS=1 FAULTS=2", "recoverable"),
		mutant("a region is admitted without definitions", "MUTANT=ADMIT_BY_HEADS DEFINE TXS=0 FAULTS=2", "defined"),
		mutant("a region is admitted before the heads", "MUTANT=ADMIT_AT_ONCE TXS=1 FAULTS=2", "durable"),
		mutant("protection starts without definitions", "MUTANT=PROTECT_BY_HEADS ENTER DEFINE TXS=0", "defined"),
		mutant("a client's checked hold is not recreated", "MUTANT=FORGET_CLIENT_HOLD CLIENT", "funded"),
		mutant("a read does not check the epoch", "MUTANT=CACHED_READ TXS=1", "fresh"),
		mutant("a decision does not compare the epoch", "MUTANT=NO_EPOCH TXS=1", "durable"),
		mutant("a former home acknowledges a definition", "MUTANT=ACK_AT_OLD_HOME DEFINE TXS=0 FAULTS=2", "defined"),
		mutant("blank disks are not refused", "MUTANT=TRUST_DISKS MAY_STALL TXS=1", "durable"),
		mutant("a trimmed region is promoted without checking the marks", "MUTANT=PROMOTE_TRIMMED COVER TXS=1 FAULTS=2", "durable"),
		mutant("definitions are not kept for a covered region", "MUTANT=KEEP_NOTHING COVER DEFINE TXS=0 FAULTS=2", "defined"),
		mutant("the cover ends at the recovery's first step", "MUTANT=UNCOVER_AT_ONCE COVER TXS=0 FAULTS=2", "resumes"),
		mutant("the cover lasts through a seed", "MUTANT=SEED_COVERED COVER DEFINE TXS=0 FAULTS=2", "defined"),
		mutant("a covered region is admitted without joining", "MUTANT=SKIP_JOINING MAY_STALL COVER DEFINE TXS=0", "defined"),
		mutant("decisions are removed without a joining region", "MUTANT=TRIM_JOINING COVER TXS=1 FAULTS=2", "resumes"),
		mutant("a restarted database awaits every owner", "MUTANT=AWAIT_OWNERS COVER RESTART TXS=0 FAULTS=3", "resumes"),
		mutant("a slot is sealed below its mark", "MUTANT=SEAL_BELOW_MARKS ROLLBACK NO_RESTART TXS=1", "durable"),
		mutant("the marks are not checked", "MUTANT=IGNORE_MARKS ROLLBACK TXS=1", "durable"),
		mutant("the marks are raised without comparing the roster", "MUTANT=BLIND_MARKS ROLLBACK TXS=1", "durable"),
		mutant("a region that is out picks decisions for removal", "MUTANT=TRIM_WHILE_OUT ROLLBACK TXS=1", "durable"),
	})
}
