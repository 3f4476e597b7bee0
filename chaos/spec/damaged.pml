/*
 * A region rejoins although one of its accounts is damaged (control/damagedaccounts.go, takeover/unapplied.go).
 *
 * Account 0 is damaged in east: it lacks a debit or a freeze, and may reject postings. Nothing may ever repair it.
 * Account 1 is sound, but one posting may wait behind those failures in the same chain. The applier has parked it, and does not list it.
 * East may be promoted once it is current.
 */
#include "common.pml"

mtype = {
	JOINING, CURRENT, PROMOTED, DEBITS, EVERYTHING,

	BLOCK_ONLY_DEBITS, BLOCK_ONLY_LISTED, REJOIN_BEFORE_BLOCK, UNBLOCK_AT_PROMOTION, AWAIT_REPAIR
};

#define DEBIT 1
#define FREEZE 2

mtype east, block[2];
byte lacks[2];
bit rejectsPostings, rejectsParked, hasFinding, isCompared;

/* What a promoted account accepts. Only a block of EVERYTHING stops credits and reads. */
#define DEBITS_WRONGLY(a) (east == PROMOTED && !block[a] && lacks[a])
#define CREDITS_WRONGLY(a) (east == PROMOTED && block[a] != EVERYTHING && (lacks[a] & FREEZE))
#define ISOLATED (BROKEN(BLOCK_ONLY_DEBITS) -> DEBITS : EVERYTHING)

hidden byte funded, defined, rejoins, alone;

inline invariants() {
	REQUIRE(funded, !DEBITS_WRONGLY(0) && !DEBITS_WRONGLY(1));
	REQUIRE(defined, !CREDITS_WRONGLY(0))
}

inline atRest() {
	REQUIRE(rejoins, east != JOINING);
	REQUIRE(alone, !block[1] || rejectsParked)
}

inline start() {
	east = JOINING;
	if
	:: lacks[0] = FREEZE
	:: lacks[0] = DEBIT
	:: lacks[0] = DEBIT; rejectsPostings = 1; lacks[1] = DEBIT
	:: lacks[0] = DEBIT; rejectsPostings = 1; lacks[1] = DEBIT; rejectsParked = 1
	fi
}

#define IS_PASSED (!hasFinding || block[0] && !BROKEN(AWAIT_REPAIR) || BROKEN(REJOIN_BEFORE_BLOCK))
inline system() {
	if
	:: d_step { east == JOINING && !isCompared -> isCompared = 1; hasFinding = (lacks[0] != 0) }
	:: d_step { east == JOINING && hasFinding && !block[0] -> block[0] = ISOLATED }
	:: d_step { east == JOINING && isCompared && IS_PASSED -> east = CURRENT } /* A stall passes if every listed failure is blocked. */
	fi
}

inline environment() {
	if
	:: d_step { /* A repair makes the account equal, and only then ends its block. */
		lacks[0] && east != PROMOTED -> lacks[0] = 0; rejectsPostings = 0; hasFinding = 0; block[0] = 0 }
	:: d_step { /* The promotion posts the journal's backlog. It blocks the debits of an account that rejects its share. */
		east == CURRENT ->
		east = PROMOTED; block[0] = (BROKEN(UNBLOCK_AT_PROMOTION) -> 0 : block[0]);
		block[0] = (!block[0] && rejectsPostings -> DEBITS : block[0]);
		if
		:: BROKEN(BLOCK_ONLY_LISTED)
		:: !BROKEN(BLOCK_ONLY_LISTED) && rejectsParked -> block[1] = DEBITS
		:: else -> lacks[1] = 0
		fi }
	fi
}

active proctype deployment() { search() }
