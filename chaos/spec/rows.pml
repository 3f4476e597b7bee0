/*
 * One plan changes several rows, and its request is repeated through a failover (planning/parts.go, replicated/holds.go).
 *
 * East owns the gid, and runs the first attempt. West takes the gid over, and runs the repeat unless the arbiter has a decision.
 * Each attempt gets any of five plans. Two accounts have their home in west. The third has it in east, until a later step promotes it.
 * Each account has two units. A part takes one or both, and a rival transaction takes the second unless it is held.
 *
 * A branch id names the same account in every attempt, unless BY_POSITION or VARYING_FIRST is set.
 * With ALL_SLOTS, the failover takes every slot at once, so west sends no try to east.
 * Fences and the recall are left out, so the model shows that safety needs neither. East's tries can arrive at any time.
 */
#include "common.pml"

mtype = { REUSE_RECALLED, PLAN_FOR_ANY_CALLER, ACCEPT_OTHER_PAYLOAD, STAY_REGIONAL, COMMIT_REBUILT, KEEP_STRAYS };

#ifndef BY_POSITION
#define BY_POSITION 0
#endif
#ifndef VARYING_FIRST
#define VARYING_FIRST 0
#endif
#ifndef ALL_SLOTS
#define ALL_SLOTS 0
#endif

#define EAST 0
#define WEST 1

/* A part has an account, and the payload 0 for one unit or 1 for both. 0 is no part. */
#define PART(account, payload) (1 + 2 * (account) + (payload))
#define ACCOUNT(part) (((part) - 1) / 2)
#define BIT(part) ((1 << (part)) & ~1)
#define PARTS_OF(account) (BIT(PART(account, 0)) | BIT(PART(account, 1)))
#define MOVING 2
#define HOME(account) (account == MOVING && !promoted -> EAST : WEST)

/* The first part has the client's branch id, 0. The others are named by their accounts. */
#define IDS 4
#define ID_OF(position, part) (BY_POSITION -> position : 1 + ACCOUNT(part))
#define AT(region, id) ((region) * IDS + (id))

/* A region's attempt. planned is the planner's whole answer, and stored has the branches by their ids. tried is a set of ids. */
byte planned[2], stored[2 * IDS], tried[2];
#define HAS_TRIED(r, id) (!stored[AT(r, id)] || tried[r] & 1 << id)
#define HAS_TRIED_ALL(r) (HAS_TRIED(r, 0) && HAS_TRIED(r, 1) && HAS_TRIED(r, 2) && HAS_TRIED(r, 3))

/* The arbiter. Only the gid's owner can write the decision, which has the branches. */
#define COMMIT 1
#define ABORT 2
byte owner = EAST, decision, decided[IDS];
bit promoted;

/* A region's database has one entry for each branch id. postings is a set of parts. */
#define HELD 1
#define POSTED 2
#define VOIDED 3
byte state[2 * IDS], entry[2 * IDS], postings[2];
bit postedTwice;
#define HOLD(r, id) (state[AT(r, id)] == HELD -> BIT(entry[AT(r, id)]) : 0)
#define HOLDS(r) (HOLD(r, 0) | HOLD(r, 1) | HOLD(r, 2) | HOLD(r, 3))

/* spent has the parts that the rival has left without funds. acknowledged is the plan of a commit that a client has seen. */
byte spent, acknowledged;

#define ALL_POSTINGS (postings[EAST] | postings[WEST])

hidden byte once, onePlan, funded, whole, durable, released, unreached, i;

inline invariants() {
	REQUIRE(once, !postedTwice);
	REQUIRE(onePlan, WITHIN(ALL_POSTINGS, planned[EAST]) || WITHIN(ALL_POSTINGS, planned[WEST]));
	REQUIRE(funded, !(ALL_POSTINGS & spent));
#ifdef REACH /* The test expects this to fail: a repeat can commit while the lost attempt holds a part that it lacks. */
	REQUIRE(unreached, !(acknowledged && acknowledged == planned[WEST] && !WITHIN(HOLDS(WEST), acknowledged)))
#endif
}

inline atRest() {
	REQUIRE(whole, postings[EAST] == postings[WEST] && (!ALL_POSTINGS || ALL_POSTINGS == planned[EAST] || ALL_POSTINGS == planned[WEST]));
	REQUIRE(durable, !acknowledged || ALL_POSTINGS == acknowledged);
	REQUIRE(released, !HOLDS(EAST) && !HOLDS(WEST))
}

inline start() { skip }

inline store(first, second, third) {
	d_step {
		planned[owner] = BIT(first) | BIT(second) | BIT(third);
		stored[AT(owner, 0)] = first;
		if
		:: BROKEN(REUSE_RECALLED) && state[AT(WEST, 0)] == HELD -> stored[AT(owner, 0)] = entry[AT(WEST, 0)]
		:: BROKEN(PLAN_FOR_ANY_CALLER) && owner == WEST /* West has an older coordinator. */
		:: else ->
			stored[AT(owner, ID_OF(1, second))] = second;
			if
			:: third -> stored[AT(owner, ID_OF(2, third))] = third
			:: else
			fi
		fi
	}
}

inline plan() {
	if
	:: store(PART(0, 0), PART(1, 0), PART(MOVING, 0))
	:: store(PART(0, 0), PART(1, 0), 0)      /* It has fewer parts. */
	:: store(PART(0, 0), PART(MOVING, 1), 0) /* Its second part has another account and home. */
	:: store(PART(0, 0), PART(1, 1), PART(MOVING, 1))
	:: store(PART(0, 1), PART(1, 1), 0)
	:: VARYING_FIRST -> store(PART(MOVING, 1), PART(1, 0), 0)
	fi
}

/* Only a try that succeeds is a step. Any attempt may abort, and that covers the others. */
inline tryAt(r, id, part, at) {
	if
	:: d_step { !HAS_TRIED(r, id) && !state[at] && !(spent & BIT(part)) -> state[at] = HELD; entry[at] = part; tried[r] = tried[r] | 1 << id }
	:: d_step {
		!HAS_TRIED(r, id) && (state[at] == HELD || state[at] == POSTED) && (entry[at] == part || BROKEN(ACCEPT_OTHER_PAYLOAD)) ->
		tried[r] = tried[r] | 1 << id
	}
	fi
}

inline try(r, id) { tryAt(r, id, stored[AT(r, id)], AT(HOME(ACCOUNT(stored[AT(r, id)])), id)) }

inline decide(outcome) {
	decision = outcome;
	for (i : 0 .. IDS - 1) { decided[i] = stored[AT(owner, i)] }
}

inline failOver() {
	owner = WEST;
	if
	:: BROKEN(STAY_REGIONAL) -> decision = 0
	:: else
	fi
}

#define IS_MOVING(part) (BIT(part) & PARTS_OF(MOVING))
#define AWAITS_POSTING(id) (decision == COMMIT && IS_MOVING(decided[id]) && state[AT(WEST, id)] != POSTED)
#define MAY_PROMOTE (owner == WEST && !promoted && !(AWAITS_POSTING(0) || AWAITS_POSTING(1) || AWAITS_POSTING(2) || AWAITS_POSTING(3)))

/* West recreates the holds of its own attempt. The barrier takes one for a repeat if its id has any entry (takeover/holds.go). */
inline promote() {
	promoted = 1;
	for (i : 0 .. IDS - 1) {
		if
		:: state[AT(EAST, i)] == HELD -> state[AT(EAST, i)] = 0; entry[AT(EAST, i)] = 0
		:: else
		fi;
		if
		:: !decision && IS_MOVING(stored[AT(WEST, i)]) && HAS_TRIED(WEST, i) && !state[AT(WEST, i)] ->
			state[AT(WEST, i)] = HELD; entry[AT(WEST, i)] = stored[AT(WEST, i)]
		:: else
		fi
	}
}

inline rival(account) {
	d_step { !((spent | HOLDS(HOME(account)) | postings[HOME(account)]) & BIT(PART(account, 1))) -> spent = spent | BIT(PART(account, 1)) }
}

inline tries(r) {
	if
	:: try(r, 0)
	:: try(r, 1)
	:: try(r, 2)
	:: try(r, 3)
	fi
}

inline environment() {
	if
	:: !planned[owner] && !decision && (owner == EAST || promoted || !ALL_SLOTS) -> plan()
	:: tries(EAST)
	:: tries(WEST)
	:: d_step { planned[owner] && !decision && HAS_TRIED_ALL(owner) -> decide(COMMIT); acknowledged = planned[owner] }
	:: d_step { owner == EAST -> failOver() }
	:: d_step { MAY_PROMOTE -> promote(); skip }
	:: rival(0)
	:: rival(1)
	:: rival(MOVING)
	fi
}

/* The gid's owner knows no attempt, and finds holds (place/doubts.go). */
inline rebuild() {
	decision = (BROKEN(COMMIT_REBUILT) -> COMMIT : ABORT);
	for (i : 0 .. IDS - 1) { decided[i] = (state[AT(WEST, i)] == HELD -> entry[AT(WEST, i)] : 0) }
}

#define IS_OPEN(r, id) (state[AT(r, id)] < POSTED)
#define IS_STRAY(id) (decision == ABORT || !decided[id])

inline endBranch(r, id) {
	if
	:: d_step { /* A confirm or an apply posts the record's part unchecked, and releases another hold with that id. */
		decision == COMMIT && decided[id] && IS_OPEN(r, id) ->
		postedTwice = postedTwice || postings[r] & PARTS_OF(ACCOUNT(decided[id]));
		state[AT(r, id)] = POSTED; entry[AT(r, id)] = decided[id]; postings[r] = postings[r] | BIT(decided[id])
	}
	:: d_step { decision == ABORT && decided[id] && HOME(ACCOUNT(decided[id])) == r && IS_OPEN(r, id) -> state[AT(r, id)] = VOIDED; entry[AT(r, id)] = 0 }
	:: d_step { /* place/strays.go */
		decision && state[AT(r, id)] == HELD && IS_STRAY(id) && !BROKEN(KEEP_STRAYS) -> state[AT(r, id)] = VOIDED; entry[AT(r, id)] = 0
	}
	fi
}

inline endBranches(r) {
	if
	:: endBranch(r, 0)
	:: endBranch(r, 1)
	:: endBranch(r, 2)
	:: endBranch(r, 3)
	fi
}

inline system() {
	if
	:: d_step { planned[owner] && !decision -> decide(ABORT); skip }
	:: d_step { !planned[owner] && !decision && (HOLDS(EAST) || HOLDS(WEST)) -> rebuild(); skip }
	:: endBranches(EAST)
	:: endBranches(WEST)
	fi
}

active proctype deployment() { search() }
