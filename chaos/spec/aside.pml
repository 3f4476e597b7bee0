/*
 * A participant's database that is set aside, and catches up alone (participantstore/aside.go, storerecovery/aside.go).
 *
 * Two regions have one replica each, and one slot has the account. Clients may freeze it in either region, and post one debit to it.
 * A region that is put out keeps running and stays covered. Both journals have the debit as soon as it is posted.
 * FAULTS bounds the deaths of databases and the suspicions of regions. A dead database may stay dead.
 */
#include "common.pml"

#ifndef FAULTS
#define FAULTS 3
#endif

mtype = {
	CURRENT, OUT, JOINING, WAITING, RECOVERING, VALID, STALE, MARKED, COPIED, ENDED, WRITTEN, BEGUN, DELIVERED, STORED,

	ADOPT_WHEN_ANSWERING, KEEP_UNCOMPARED, CONFIRM_BEFORE_TAKEOVER, SKIP_POSTING_BY_CACHE, SKIP_FREEZE_BY_CACHE,
	COPY_WHILE_SKIPPED, SET_LAST_ASIDE, AWAIT_DEAD
};

#define FREEZE 1
#define DEBIT 2

/* The arbiter. */
mtype roster[2], aside[2];
bit owner, kept;

/* The databases. An outdated one has an old generation, and refuses every call. */
mtype home[2], recovery[2];
byte has[2], dead[2], outdated[2];

/* The coordinators. wasAside is a reading of the bindings that may be old. prepared is a promotion or admission before its write. */
byte applied[2], wasAside[2], prepared[2];
mtype freeze;
bit origin, skipsReceiver, keeps, rosterChanged, bindingChanged;

byte acknowledged, faults;

#define ANSWERS(r) (!dead[r] && !outdated[r])
#define USABLE(r) (ANSWERS(r) && !recovery[r])
#define SERVES(r) (owner == (r) && home[r] == VALID && USABLE(r))
#define ALL_CURRENT (roster[0] == CURRENT && roster[1] == CURRENT)
#define OWES(r) ((acknowledged & DEBIT) && !applied[r])
#define MAY_SKIP(r) (aside[r] == WAITING || dead[r] && (aside[1 - r] == WAITING || BROKEN(ADOPT_WHEN_ANSWERING)))

hidden byte complete, rejoins, resumes;

inline invariants() {
	REQUIRE(complete, !SERVES(owner) || WITHIN(acknowledged, has[owner]))
}

/* One dead database keeps no region out. Without any, both are complete again. */
inline atRest() {
	REQUIRE(rejoins, ALL_CURRENT || dead[0] && dead[1]);
	REQUIRE(resumes, dead[0] || dead[1] || SERVES(owner) && USABLE(1 - owner));
	REQUIRE(complete, dead[0] || dead[1] || WITHIN(acknowledged, has[0] & has[1]))
}

inline start() { roster[0] = CURRENT; roster[1] = CURRENT; home[0] = VALID }

inline reviseRoster() { prepared[0] = 0; prepared[1] = 0; rosterChanged = (freeze && freeze != WRITTEN) }

inline storeAside(r, state) {
	aside[r] = state; bindingChanged = (freeze == BEGUN || freeze == DELIVERED);
	if
	:: state == WAITING -> outdated[r] = 1; recovery[r] = 0; wasAside[r] = 1
	:: else
	fi
}

/* The confirmation of a freeze. Each pass reads the roster and the bindings, and starts again if either has changed. */
inline confirm(r, o) {
	if
	:: d_step { /* A region that is out is skipped only once it can commit nothing. */
		freeze == WRITTEN && origin == r && roster[r] == CURRENT && USABLE(r) && (roster[o] != OUT || owner != o || BROKEN(CONFIRM_BEFORE_TAKEOVER)) ->
		freeze = BEGUN; keeps = (roster[o] != CURRENT);
		skipsReceiver = (roster[o] == OUT || aside[o] == WAITING || BROKEN(SKIP_FREEZE_BY_CACHE) && wasAside[o]) }
	:: d_step {
		freeze == BEGUN && origin == r && (skipsReceiver || ANSWERS(o)) ->
		freeze = DELIVERED; has[o] = has[o] | (skipsReceiver -> 0 : FREEZE) }
	:: d_step { freeze == DELIVERED && origin == r && !bindingChanged -> freeze = STORED; kept = kept || keeps }
	:: d_step {
		freeze == STORED && origin == r && (!rosterChanged || BROKEN(KEEP_UNCOMPARED)) ->
		acknowledged = acknowledged | FREEZE; freeze = 0; origin = 0; keeps = 0; skipsReceiver = 0; rosterChanged = 0 }
	:: d_step {
		origin == r && (rosterChanged || bindingChanged) ->
		freeze = WRITTEN; keeps = 0; skipsReceiver = 0; rosterChanged = 0; bindingChanged = 0 }
	fi
}

#define HAS_SOURCE(r, o) (roster[o] == CURRENT && USABLE(o))
inline recover(r, o) {
	if
	:: d_step { /* The skipping ends first, and the source loses its former homes. */
		aside[r] == WAITING && !dead[r] && ALL_CURRENT && HAS_SOURCE(r, o) && !recovery[r] ->
		home[o] = (owner == o -> home[o] : 0);
		if
		:: BROKEN(COPY_WHILE_SKIPPED) -> recovery[r] = MARKED
		:: else -> storeAside(r, RECOVERING)
		fi }
	:: d_step { aside[r] == RECOVERING && !dead[r] && !recovery[r] -> recovery[r] = MARKED; outdated[r] = 0 }
	:: d_step { /* The copy waits until the source has applied the journal. It also sets the fences. */
		recovery[r] == MARKED && !dead[r] && HAS_SOURCE(r, o) && !OWES(o) ->
		recovery[r] = COPIED; has[r] = has[r] | has[o]; home[r] = (owner == r -> VALID : 0) }
	:: d_step { recovery[r] == COPIED -> recovery[r] = ENDED; storeAside(r, 0) }
	:: d_step { recovery[r] == ENDED && !dead[r] -> recovery[r] = 0; outdated[r] = 0 } /* It is intact, and needs no source. */
	:: d_step { aside[r] == RECOVERING && (dead[r] || recovery[r] != COPIED && dead[o] || !ALL_CURRENT) -> storeAside(r, WAITING) }
	fi
}

#define MAY_SET_ASIDE(r, o) (roster[o] == CURRENT && (!aside[o] || BROKEN(SET_LAST_ASIDE)) && !BROKEN(AWAIT_DEAD) && !BROKEN(ADOPT_WHEN_ANSWERING))
#define AWAITS_PROMOTION(r, o) (roster[r] != CURRENT && roster[o] != CURRENT)
#define AWAITS_ADMISSION(r, o) (roster[r] == JOINING && roster[o] == CURRENT && owner == o)
inline inRegion(r, o) {
	if
	:: confirm(r, o)
	:: recover(r, o)
	:: d_step { roster[r] != CURRENT && dead[r] && aside[r] != WAITING && MAY_SET_ASIDE(r, o) -> storeAside(r, WAITING) }
	:: d_step { OWES(r) && ANSWERS(r) -> has[r] = has[r] | DEBIT; applied[r] = 1 }
	:: d_step { OWES(r) && (aside[r] == WAITING || BROKEN(SKIP_POSTING_BY_CACHE) && wasAside[r]) -> applied[r] = 1 }
	:: d_step { roster[r] == OUT && roster[o] == CURRENT && owner == o -> roster[r] = JOINING; reviseRoster() }
	:: d_step { /* A promotion or admission demotes the database and restores the kept definitions, or skips it. */
		(AWAITS_PROMOTION(r, o) || AWAITS_ADMISSION(r, o)) && !prepared[r] && (MAY_SKIP(r) || USABLE(r)) ->
		prepared[r] = 1;
		if
		:: MAY_SKIP(r)
		:: else -> has[r] = has[r] | (kept -> FREEZE : 0); home[r] = (owner == r -> home[r] : 0)
		fi }
	:: d_step { prepared[r] -> roster[r] = CURRENT; reviseRoster() }
	:: d_step { /* The takeover. It starts a recovery's copy again. */
		roster[r] == CURRENT && roster[o] != CURRENT && owner == o ->
		owner = r; home[0] = (home[0] -> STALE : 0); home[1] = (home[1] -> STALE : 0);
		recovery[0] = (recovery[0] == COPIED -> MARKED : recovery[0]); recovery[1] = (recovery[1] == COPIED -> MARKED : recovery[1]) }
	:: d_step { owner == r && home[r] != VALID && USABLE(r) && !OWES(r) -> home[r] = VALID }
	fi
}

inline system() {
	if
	:: inRegion(0, 1)
	:: inRegion(1, 0)
	:: d_step { kept && ALL_CURRENT -> kept = 0 }
	fi
}

inline faultsAndRequests(r, o) {
	if
	:: d_step { faults < FAULTS && !dead[r] -> faults++; dead[r] = 1 }
	:: d_step { dead[r] -> dead[r] = 0 }
	:: d_step { faults < FAULTS && roster[r] != OUT -> faults++; roster[r] = OUT; reviseRoster() }
	:: d_step { USABLE(r) && !((has[0] | has[1]) & FREEZE) -> has[r] = has[r] | FREEZE; freeze = WRITTEN; origin = r }
	:: d_step { SERVES(r) && !(acknowledged & DEBIT) -> has[r] = has[r] | DEBIT; acknowledged = acknowledged | DEBIT }
	fi
}

inline environment() {
	if
	:: faultsAndRequests(0, 1)
	:: faultsAndRequests(1, 0)
	fi
}

active proctype deployment() { search() }
