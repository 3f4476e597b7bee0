//go:build servers

package spec

import "testing"

// This file searches the models of a sidecar that serves several tables.

func TestARepeatPostsAllPartsOfOnePlanOrNone(t *testing.T) {
	searchAll(t, "rows.pml", []world{
		{name: "two attempts, a failover and a promotion", quick: true},
		{name: "a repeat can commit beside a lost attempt's hold", define: "REACH", violates: "unreached", quick: true},

		mutant("a recalled plan is reused", "MUTANT=REUSE_RECALLED", "whole"),
		mutant("any caller gets a plan", "MUTANT=PLAN_FOR_ANY_CALLER", "whole"),
		mutant("a repeated try accepts another payload", "MUTANT=ACCEPT_OTHER_PAYLOAD", "funded"),
		mutant("the durability stays regional", "MUTANT=STAY_REGIONAL", "whole|durable|onePlan|once"),
		mutant("a rebuilt transaction commits its surviving holds", "MUTANT=COMMIT_REBUILT", "whole"),
		mutant("a lost attempt's holds are kept", "MUTANT=KEEP_STRAYS", "released"),

		// If one id can name two accounts, a promotion takes the lost attempt's hold for the repeat's, and does not recreate the latter.
		mutant("parts are named by their position", "BY_POSITION", "funded"),
		mutant("the first part's account varies", "VARYING_FIRST", "funded"),
		{name: "neither matters if all slots fail over at once", define: "BY_POSITION VARYING_FIRST ALL_SLOTS", quick: true},
	})
}

func TestUniqueValuesAndParentsHoldAcrossHomes(t *testing.T) {
	searchAll(t, "links.pml", []world{
		{name: "unique values", quick: true},
		{name: "parents", define: "PARENTS", quick: true},

		mutant("a value is released at the try", "MUTANT=RELEASE_AT_TRY", "unique"),
		mutant("the value that was read is trusted", "MUTANT=TRUST_THE_READ BUDGET=5", "unique"),
		mutant("the parent is only checked", "MUTANT=ONLY_CHECK_PARENT PARENTS BUDGET=5", "parented"),
	})
}

func TestADeletedRowStaysErased(t *testing.T) {
	searchAll(t, "existence.pml", []world{
		{name: "five transactions in any order", live: true, quick: true},

		mutant("an absent row is credited", "MUTANT=CREDIT_ABSENT_ROW", "conserved"),
		mutant("the tombstone is dropped", "MUTANT=DROP_TOMBSTONE", "erased"),
		mutant("later postings are not erased", "MUTANT=ERASE_ONCE", "erased"),
		mutant("a delete does not wait for other holds", "MUTANT=DELETE_BESIDE_HOLDS", "conserved"),
	})
}

func TestADueRowReturnsItsMoneyOnce(t *testing.T) {
	searchAll(t, "due.pml", []world{
		{name: "two sweeps, a capture and an extension", live: true, quick: true},

		mutant("the minimum is omitted", "MUTANT=OMIT_MINIMUM", "funded"),
		mutant("a sweep stops at a status", "MUTANT=STOP_AT_STATUS", "returned"),
		mutant("the expiry is ignored", "MUTANT=IGNORE_EXPIRY", "extended"),
		mutant("a sweep requires the expiry without locking it", "MUTANT=REQUIRE_WITHOUT_LOCK", "extended"),
		mutant("every sweep has the same gid", "MUTANT=REUSE_GID", "returned"),
	})
}
