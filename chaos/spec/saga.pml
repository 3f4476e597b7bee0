/*
 * A global saga continues from the arbiter's open record (engine/open.go, arbiter/write.go, recovery/recovery.go).
 *
 * One saga has three steps in sequence. Step 2 may refuse, and step 3 has no compensation. Its slot has up to three holders:
 * two in east within one epoch, and one in west after a failover. An earlier holder may go on running. Any action that was sent,
 * and one write to the arbiter, can arrive again at any later time.
 *
 *   PREPARED      the client prepares before it submits.
 *   TIMEOUT       the saga can time out. Step 3 then has a compensation, unless IRREVERSIBLE is set.
 *   LAST_REFUSES  step 3 may refuse too.
 *   PINNED        step 3 is unreachable while east is lost.
 *   WAITING       step 2 need never answer.
 *   STALE         the failover may be incomplete, and find an older open record, as after a restore of the arbiter.
 */
#include "common.pml"

mtype = { ONLY_BEGIN, ABORT_ON_FAILOVER, RECORD_LATER, COUNT_BRANCHES, UNORDERED, NO_STATUSES, SKIP_REFUSED, AWAIT_DECISION,
	KEEP_ORPHANS, TRUST_ABSENT, RESUME_ALWAYS, UNFENCED_DECISION };

#define NONE 0
#define READY 1
#define RUNNING 2
#define COMMIT 3
#define ABORT 4

#define ALL 7
#define BIT(step) (1 << (step - 1))
#define UP_TO(step) (((1 << (step)) - 1) & ALL)
#if defined(TIMEOUT) && !defined(IRREVERSIBLE)
#define REVERSIBLE 7
#else
#define REVERSIBLE 3
#endif
#ifdef LAST_REFUSES
#define MAY_REFUSE 6
#else
#define MAY_REFUSE 2
#endif
#ifdef PINNED
#define REACHABLE(mask) (mask != 4 || holder != WEST)
#else
#define REACHABLE(mask) true
#endif
#ifdef WAITING
#define MUST_ANSWER(h) (memory[h].done != 1)
#else
#define MUST_ANSWER(h) true
#endif

/* done counts the steps that have succeeded, and owed has the compensations. order is the holder and its count of saves. */
typedef Record { byte phase, done, owed, order };
#define COPY(to, from) to.phase = from.phase; to.done = from.done; to.owed = from.owed; to.order = from.order
#define CLEAR(r) r.phase = NONE; r.done = 0; r.owed = 0; r.order = 0
#define FIRST_ORDER(h) (8 * (h))

#define WEST 2
/* A holder's save goes to the arbiter, and then to its region's store. */
#define SAVED 0
#define TO_ARBITER 1
#define TO_STORE 2

Record memory[3], store, open, decision, delayed, backup;
byte saving[3], holder, sent, applied, barred;
bool alive[3], isRetaken, acknowledged, hasAsked, toldAbsent, inDoubt, eastIsBack, handedBack;

#define IS_DECIDED(r) (r.phase >= COMMIT)
#define IN_EPOCH(h) ((h == WEST) == (holder == WEST))
#define MAY_CALL(h) (alive[h] && (saving[h] == SAVED || BROKEN(RECORD_LATER) && memory[h].phase == RUNNING && acknowledged))
#define IS_ORPHAN (open.phase && !memory[holder].phase && open.order < FIRST_ORDER(holder))
/* A request that an earlier holder still has may take effect after any answer, as one in the network may. */
#define IS_IN_FLIGHT (holder > 0 && alive[0] && saving[0] || delayed.phase)

hidden byte atomicity, finished, refunded, rejoins, absent, cleared;

inline invariants() { REQUIRE(absent, !(toldAbsent && applied)) }

inline atRest() {
	REQUIRE(atomicity, decision.phase == COMMIT && applied == ALL || decision.phase == ABORT && (!applied || memory[holder].owed) || !decision.phase);
	REQUIRE(refunded, decision.phase != ABORT || !applied || sent & 4);
#if !defined(WAITING) && !defined(PINNED)
	REQUIRE(finished, !acknowledged || inDoubt || decision.phase && !memory[holder].owed);
#endif
	REQUIRE(rejoins, !eastIsBack || handedBack);
	REQUIRE(cleared, !IS_ORPHAN)
}

inline start() { alive[0] = 1 }

inline save(h) {
	memory[h].order++;
	if
	:: !IS_DECIDED(memory[h]) && open.phase && (BROKEN(ONLY_BEGIN) || BROKEN(COUNT_BRANCHES)) -> saving[h] = TO_STORE
	:: else -> saving[h] = TO_ARBITER
	fi
}

inline keepOpen(r) {
	if
	:: !open.phase || r.order > open.order || BROKEN(UNORDERED) -> COPY(open, r)
	:: else
	fi
}

inline adopt(h) {
	memory[h].phase = decision.phase;
	memory[h].done = decision.done;
	memory[h].owed = (BROKEN(NO_STATUSES) && decision.phase == ABORT -> REVERSIBLE | 4 : decision.owed)
}

inline writeArbiter(h) {
	saving[h] = TO_STORE;
	if
	:: decision.phase -> adopt(h)
	:: else ->
		if
		:: !IN_EPOCH(h) -> alive[h] = 0
		:: IN_EPOCH(h) && open.order >= FIRST_ORDER(h + 1) && !(IS_DECIDED(memory[h]) && BROKEN(UNFENCED_DECISION)) -> alive[h] = 0
		:: else ->
			if
			:: IS_DECIDED(memory[h]) -> COPY(decision, memory[h]); CLEAR(open)
			:: else -> keepOpen(memory[h])
			fi
		fi
	fi
}

/* East's store does not know of the failover, so it fences only the holders within east. */
inline writeStore(h) {
	saving[h] = SAVED;
	if
	:: h == 0 && isRetaken -> alive[h] = 0
	:: h == WEST
	:: else -> COPY(store, memory[h])
	fi;
	acknowledged = acknowledged || alive[h] && memory[h].phase >= RUNNING
}

inline abort(h, owes) { memory[h].phase = ABORT; memory[h].owed = owes; save(h) }

/* The barrier answers a repeated or compensated action with success. A refusal leaves no row. */
inline act(mask) { applied = applied | (mask & ~barred); barred = barred | mask }

inline sendAction(h) {
	sent = sent | BIT(memory[h].done + 1);
	if
	:: MAY_REFUSE & BIT(memory[h].done + 1) & ~barred -> abort(h, UP_TO(memory[h].done + !BROKEN(SKIP_REFUSED)))
	:: act(BIT(memory[h].done + 1));
		memory[h].done++;
		memory[h].phase = (memory[h].done == 3 -> COMMIT : RUNNING);
		save(h)
	fi
}

inline compensate(h, mask) {
	applied = applied & ~(mask & REVERSIBLE);
	barred = barred | (mask & REVERSIBLE);
	memory[h].owed = memory[h].owed & ~mask
}

#define LAST_OWED(h) (memory[h].owed >= 4 -> 4 : (memory[h].owed >= 2 -> 2 : 1))
#define IS_RUNNING(h) (MAY_CALL(h) && memory[h].phase == RUNNING && !inDoubt)

inline work(h, isChosen) {
	if
	:: d_step { isChosen && alive[h] && saving[h] == TO_ARBITER -> writeArbiter(h) }
	:: d_step { isChosen && alive[h] && saving[h] == TO_STORE -> writeStore(h) }
	:: isChosen && IS_RUNNING(h) && MUST_ANSWER(h) && REACHABLE(BIT(memory[h].done + 1)) -> sendAction(h)
	:: d_step { isChosen && MAY_CALL(h) && memory[h].owed && REACHABLE(LAST_OWED(h)) -> compensate(h, LAST_OWED(h)) }
	fi
}

inline system() {
	if
	:: work(holder, true)
	:: d_step { IS_ORPHAN && !BROKEN(KEEP_ORPHANS) -> CLEAR(open) }
	:: d_step { eastIsBack && !handedBack && (decision.phase || !store.phase || !BROKEN(AWAIT_DECISION)) -> handedBack = 1 }
	fi
}

/* A holder stores a reloaded saga before its first call. Its timeout needs no such write. */
inline take(h, r) {
	holder = h;
	alive[h] = 1;
	COPY(memory[h], r);
	memory[h].order = FIRST_ORDER(h);
	if
	:: memory[h].phase == RUNNING && !inDoubt && !BROKEN(ONLY_BEGIN) -> save(h)
	:: else
	fi
}

inline failOver() {
	if
	:: decision.phase -> take(WEST, decision); adopt(WEST)
	:: !decision.phase && open.phase && BROKEN(ABORT_ON_FAILOVER) -> take(WEST, open); abort(WEST, ALL)
	:: else -> take(WEST, open)
	fi
}

inline client() {
	if
#ifdef PREPARED
	:: d_step { !hasAsked && holder == 0 -> hasAsked = 1; memory[0].phase = READY; save(0) }
	:: d_step { memory[holder].phase == READY && !saving[holder] -> memory[holder].phase = RUNNING; save(holder) }
#else
	:: d_step { !hasAsked && holder == 0 -> hasAsked = 1; memory[0].phase = RUNNING; save(0) }
#endif
	:: d_step { hasAsked && !memory[holder].phase && !IS_IN_FLIGHT && (!open.phase || BROKEN(TRUST_ABSENT)) && !toldAbsent -> toldAbsent = 1 }
	fi
}

inline faults(h) {
	if
	:: d_step { h < holder && alive[h] -> alive[h] = 0; saving[h] = SAVED; CLEAR(memory[h]) }
	:: work(h, (h < holder))
	:: d_step { alive[h] && saving[h] == TO_ARBITER && !IS_DECIDED(memory[h]) && !delayed.phase && IN_EPOCH(h) -> COPY(delayed, memory[h]) }
#ifdef TIMEOUT
	:: d_step { alive[h] && memory[h].phase == RUNNING && !inDoubt -> abort(h, UP_TO(memory[h].done + 1)) }
#endif
#ifdef WAITING
	:: IS_RUNNING(h) -> sendAction(h)
#endif
	fi
}

inline environment() {
	if
	:: client()
	:: faults(0)
	:: faults(1)
	:: faults(WEST)
	:: d_step { holder == 0 -> isRetaken = 1; take(1, store) }
	:: d_step { holder != WEST -> failOver() }
#ifdef STALE
	:: d_step { holder != WEST && open.phase && !backup.phase -> COPY(backup, open) }
	:: d_step { holder != WEST && backup.phase && !decision.phase -> COPY(open, backup); inDoubt = !BROKEN(RESUME_ALWAYS); failOver() }
#endif
	:: d_step { holder == WEST && !eastIsBack -> eastIsBack = 1 }
	:: d_step { delayed.phase ->
		if
		:: !decision.phase && (delayed.order >= FIRST_ORDER(WEST)) == (holder == WEST) -> keepOpen(delayed)
		:: else
		fi;
		CLEAR(delayed)
	}
	:: d_step { sent & 2 & ~barred -> act(2) }
	:: d_step { sent & 4 & ~barred -> act(4) }
	fi
}

active proctype deployment() { search() }
