/*
 * Unique values and references are counters at their targets.
 *
 * Two rows each link to one of two targets, or to none. A target is a unique value, or with PARENTS a row that can be deleted.
 * Two clients send any number of transactions. Each try, confirm and cancel is a step at its own home, so they interleave freely.
 *
 * BUDGET limits the commits, and leaves the counters unchecked. It is for mutants whose counters are wrong before a constraint is violated.
 */
#include "common.pml"

mtype = { RELEASE_AT_TRY, TRUST_THE_READ, ONLY_CHECK_PARENT };

#define ABSENT 0
#define EXISTS 1
#define DELETED 2

/* The homes. A target is 1 or 2, and 0 is no link. */
byte life[2], link[2], locked[2];
short count[3];
byte holds[3], closing[3], gone[3];

/* What the commits so far add up to. */
byte committedLink[2], committedGone[3];

#ifdef BUDGET
byte commits;
#define MAY_COMMIT (commits < BUDGET)
#define NOTE_COMMIT commits++
#else
#define MAY_COMMIT true
#define NOTE_COMMIT skip
#endif

/* A client's transaction. DROP deletes the target in from, and has only the part OLD. parts and held are sets of parts. */
#define INSERT 1
#define CHANGE 2
#define DELETE 3
#define DROP 4
#define ROW 1
#define NEW 2
#define OLD 4
#define COMMIT 1
#define ABORT 2
byte kind[2], row[2], from[2], to[2], parts[2], held[2], decision[2];

#define LINKS_TO(target) ((link[0] == target) + (link[1] == target))

hidden byte unique, parented, counted;

inline invariants() {
#ifdef PARENTS
	REQUIRE(parented, !committedGone[committedLink[0]] && !committedGone[committedLink[1]])
#else
	REQUIRE(unique, !committedLink[0] || committedLink[0] != committedLink[1])
#endif
}

/* A counter that is too high keeps a value or a parent for ever. */
inline atRest() {
#ifndef BUDGET
	REQUIRE(counted, count[1] == LINKS_TO(1) && count[2] == LINKS_TO(2))
#endif
	skip
}

inline start() { skip }

/* The plan has the link that was read. It may be stale by the time of the try. */
inline planRow(t, r, what, target) {
	d_step {
		life[r] == (what == INSERT -> ABSENT : EXISTS) && (what != CHANGE || target != link[r]) ->
		kind[t] = what; row[t] = r; from[t] = link[r]; to[t] = target;
		parts[t] = ROW | (target -> NEW : 0) | (link[r] -> OLD : 0)
	}
}

inline planFor(t, r) {
	if
	:: planRow(t, r, INSERT, 1)
	:: planRow(t, r, INSERT, 2)
	:: planRow(t, r, CHANGE, 0)
	:: planRow(t, r, CHANGE, 1)
	:: planRow(t, r, CHANGE, 2)
	:: planRow(t, r, DELETE, 0)
	fi
}

#define MAY_TRY(t, part) (!decision[t] && (parts[t] & ~held[t] & part))
#define ROW_ADMITS(t) (!locked[row[t]] && life[row[t]] == (kind[t] == INSERT -> ABSENT : EXISTS) && (link[row[t]] == from[t] || BROKEN(TRUST_THE_READ)))
#define IS_OPEN(target) (!gone[target] && !closing[target])
#ifdef PARENTS
#define TARGET_ADMITS(target) IS_OPEN(target)
#else
#define TARGET_ADMITS(target) (count[target] < 1)
#endif
#define CHILDREN(target) (BROKEN(ONLY_CHECK_PARENT) -> LINKS_TO(target) : count[target])
#define MAY_DROP(target) (IS_OPEN(target) && CHILDREN(target) == 0 && !holds[target])

/* What a part adds to its target's counter and holds. */
#define STEP (BROKEN(ONLY_CHECK_PARENT) -> 0 : 1)
#define RELEASED_AT_TRY (BROKEN(RELEASE_AT_TRY) -> 1 : 0)

/* Only a try that succeeds is a step. Any transaction may abort, and that covers the others. */
inline requests(t) {
	if
	:: !kind[t] ->
		if
		:: planFor(t, 0)
		:: planFor(t, 1)
#ifdef PARENTS
		:: d_step { kind[t] = DROP; from[t] = 1; parts[t] = OLD }
#endif
		:: else
		fi
	:: d_step { MAY_TRY(t, ROW) && ROW_ADMITS(t) -> held[t] = held[t] | ROW; locked[row[t]] = 1 }
	:: d_step {
		MAY_TRY(t, NEW) && TARGET_ADMITS(to[t]) ->
		held[t] = held[t] | NEW; holds[to[t]] = holds[to[t]] + STEP; count[to[t]] = count[to[t]] + STEP
	}
	:: d_step {
		MAY_TRY(t, OLD) && kind[t] != DROP && IS_OPEN(from[t]) ->
		held[t] = held[t] | OLD; holds[from[t]] = holds[from[t]] + STEP; count[from[t]] = count[from[t]] - RELEASED_AT_TRY
	}
	:: d_step { MAY_TRY(t, OLD) && kind[t] == DROP && MAY_DROP(from[t]) -> held[t] = OLD; closing[from[t]] = 1 }
	:: d_step {
		kind[t] && !decision[t] && held[t] == parts[t] && MAY_COMMIT -> decision[t] = COMMIT; NOTE_COMMIT;
		if
		:: kind[t] == DROP -> committedGone[from[t]] = 1
		:: else -> committedLink[row[t]] = to[t]
		fi
	}
	fi
}

inline environment() {
	if
	:: requests(0)
	:: requests(1)
	fi
}

#define MAY_END(t, part) (decision[t] && (held[t] & part))
#define COMMITS(t) (decision[t] == COMMIT)

inline finish(t) {
	if
	:: d_step { kind[t] && !decision[t] -> decision[t] = ABORT }
	:: d_step {
		MAY_END(t, ROW) -> held[t] = held[t] & ~ROW; locked[row[t]] = 0;
		if
		:: COMMITS(t) -> link[row[t]] = to[t]; life[row[t]] = (kind[t] == DELETE -> DELETED : EXISTS)
		:: else
		fi
	}
	:: d_step {
		MAY_END(t, NEW) ->
		held[t] = held[t] & ~NEW; holds[to[t]] = holds[to[t]] - STEP; count[to[t]] = count[to[t]] - (COMMITS(t) -> 0 : STEP)
	}
	:: d_step {
		MAY_END(t, OLD) && kind[t] != DROP ->
		held[t] = held[t] & ~OLD; holds[from[t]] = holds[from[t]] - STEP;
		count[from[t]] = count[from[t]] + RELEASED_AT_TRY - (COMMITS(t) -> STEP : 0)
	}
	:: d_step { MAY_END(t, OLD) && kind[t] == DROP -> held[t] = 0; closing[from[t]] = 0; gone[from[t]] = COMMITS(t) }
	:: d_step { decision[t] && !held[t] -> kind[t] = 0; row[t] = 0; from[t] = 0; to[t] = 0; parts[t] = 0; decision[t] = 0 }
	fi
}

inline system() {
	if
	:: finish(0)
	:: finish(1)
	fi
}

active proctype deployment() { search() }
