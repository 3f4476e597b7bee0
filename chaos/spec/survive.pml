/*
 * The protocol of lockstep serve --survive region: two regions, their watchers, two slots and one replicated account.
 * The account is in slot 0 and has one unit. Transaction t is in slot t, and debits that unit.
 *
 * Each step is one write or one reading, and any enabled step may be next. There is no clock, so a link fault is a delay.
 * An epoch is represented by its comparison: a change turns VALID into STALE, and the stale region keeps running.
 * Likewise, a write of the roster voids each plan that was made from the previous revision.
 *
 * FAULTS bounds crashes, false suspicions, database restarts, arbiter restores and exits from the mode. TXS is a mask of transactions.
 * ENTER starts outside the mode. CLIENT or MESSAGE changes transaction 1. DEFINE adds an opening or freeze. RESTART adds database restarts.
 * COVER adds covered and trimmed regions, kept definitions and trim marks. Without it, only a current region is promoted.
 * ROLLBACK adds COVER and one restart on an old journal, which FAULTS does not count. With NO_RESTART, a takeover continues on that journal.
 * DEMAND_SHARED also demands service from a covered region whose database has restarted while both regions own slots.
 * MUTANT breaks one rule. It changes steps only; no property mentions it. MAY_STALL searches past a stall, for worse outcomes.
 */
#ifndef FAULTS
#define FAULTS 1
#endif
#ifndef TXS
#define TXS 3
#endif
#ifndef ENTER
#define ENTER 0
#endif
#ifndef CLIENT
#define CLIENT 0
#endif
#ifndef MESSAGE
#define MESSAGE 0
#endif
#ifndef DEFINE
#define DEFINE 0
#endif
#ifndef RESTART
#define RESTART 0
#endif
#ifndef ROLLBACK
#define ROLLBACK 0
#endif
#ifndef NO_RESTART
#define NO_RESTART 0
#endif
#ifndef COVER
#define COVER ROLLBACK
#endif
#if COVER && ENTER
#error "COVER does not model entering or leaving the mode"
#endif
#ifndef MUTANT
#define MUTANT 0
#endif

mtype = {
	OFF, ENTERING, ON, OUT, JOINING, CURRENT, COVERED, TRIMMED, VALID, STALE, DEPOSE, PROMOTE, ADMIT, PROTECT,
	OPEN, SUBMITTED, TRIED, CREDIT_ONLY, ABORTING,

	ONE_SLOT_PROOF, TRUST_FLAGS, PROMOTE_EARLY, TRUST_CLIENT, ACK_UNDELIVERED, PROMOTE_OUT, BLIND_ROSTER, TRUST_RESTORED,
	AWAIT_HEALTHY, NO_ROW, ABORT_MESSAGE, TRIM_AT_ONCE, ADMIT_BY_HEADS, ADMIT_AT_ONCE, PROTECT_BY_HEADS, FORGET_CLIENT_HOLD,
	CACHED_READ, NO_EPOCH, TRUST_DISKS, ACK_AT_OLD_HOME, PROMOTE_TRIMMED, KEEP_NOTHING, IGNORE_MARKS, BLIND_MARKS, TRIM_WHILE_OUT,
	SEAL_BELOW_MARKS, UNCOVER_AT_ONCE, SEED_COVERED, SKIP_JOINING, TRIM_JOINING, AWAIT_OWNERS
};
#define BROKEN(rule) (MUTANT == rule)

/* Sets of outcomes are masks. */
#define COMMIT(t) (1 << t)
#define ABORT(t) (4 << t)
#define EITHER(t) (5 << t)
#define DEBITS (MESSAGE -> 1 : 3)
#define WITHIN(a, b) (((a) & ~(b)) == 0)

/* The arbiter. */
mtype phase, roster[2];
byte owner[2], first[2], strict, decisions, picked;
bit row, overBudget, released;

/* The regions. Arrays of four are indexed by AT. */
#define AT(r, t) (2 * (r) + t)
mtype serves[4], tx[4], home[2], plan[2];
byte up[2], refused[2], restarted[2], lost[2], stored[2], journal[2], ledger[2], holds[2], definition[2], defining[2], heads[2];
byte adopted, regional; /* Slots whose holder knows that they are strict; open transactions that the arbiter does not protect. */

#if COVER
/* The arbiter. A mark is represented by the outcomes up to it, and so is a seal. */
mtype cover[2];
byte marks, sealed[2], taken; /* taken has the slots that were failed over, and are not imported yet. */
bit kept;

/* The regions. */
byte raising[2], removing[2]; /* Picked decisions, before and after their marks are raised. */
byte checked[2]; /* The running takeover has checked the marks. */
byte forgotten[2]; /* Outcomes that the journal has acknowledged, and then lost. */

/* The faults. No step reads this. */
byte excused[2]; /* The region has lost its disks or exhausted the budget, and has not rejoined since. */
#endif

/* What clients have seen, and the faults so far. */
byte told, confirmed, faults;
bit begun, halfCommitted, acknowledged, wiped;

#define RUNS(r) (up[r] && !refused[r])
#define POSTS(r) (RUNS(r) && !restarted[r])
#define OWNS(r) (owner[0] == (r) || owner[1] == (r))
#define KNOWS(r) (stored[r] | journal[r])
#define POSTED(r) (ledger[r] | journal[r])
#define IS_OUT(r) (phase == ON && roster[r] == OUT)
#define PROOF (BROKEN(ONE_SLOT_PROOF) -> 1 : 3)
#define PROTECTED (phase == ON && WITHIN(PROOF, strict))
#define LEADS(r) (RUNS(r) && PROTECTED && (roster[r] == CURRENT || BROKEN(PROMOTE_OUT) && !up[1 - r]))
#define SERVED(t) (RUNS(owner[t]) && serves[AT(owner[t], t)] == VALID)
#define SERVICE (SERVED(0) && SERVED(1) && home[owner[0]] == VALID && POSTS(owner[0]))
#define SETTLED (SERVICE && RUNS(0) && RUNS(1) && !lost[0] && !lost[1])
#define BY_CLIENT(t) (CLIENT && t == 1)
#define IS_MESSAGE(t) (MESSAGE && t == 1)
#define NEEDS_ROW(t) ((CLIENT || MESSAGE) && t == 1 && (adopted & 2) && !BROKEN(NO_ROW))
#define ANSWERS(r) (home[r] == VALID || home[r] == STALE && BROKEN(CACHED_READ))
#define REBUILT(r, t) (tx[AT(r, t)] == TRIED && !IS_MESSAGE(t) && !(BY_CLIENT(t) && BROKEN(FORGET_CLIENT_HOLD)) -> COMMIT(t) : 0)
#define BEING_TAKEN(r) ((taken & 1) && owner[0] != (r) || (taken & 2) && owner[1] != (r))
#define UNCHECKED (BROKEN(IGNORE_MARKS) || BROKEN(PROMOTE_TRIMMED))
/* The check of a seal is a second guard, so the mutants of the first lack it too. */
#define SEALS_UNCHECKED (UNCHECKED || BROKEN(SEAL_BELOW_MARKS) || BROKEN(BLIND_MARKS) || BROKEN(TRIM_WHILE_OUT))
#define REACHES_MARKS(r) (WITHIN(marks, journal[r]) || UNCHECKED)

/* The properties. Each has a variable, so that Spin names it. */
hidden byte final, funded, atomicity, durable, recoverable, defined, fresh, resumes, outcome;
#define REQUIRE(name, condition) name = (condition); assert(name)
#define REMEMBERS(t) (serves[AT(owner[t], t)] != VALID || WITHIN(told & EITHER(t), KNOWS(owner[t])))

inline invariants() {
	REQUIRE(final, (told & (told >> 2)) == 0);
	REQUIRE(atomicity, !halfCommitted && !(MESSAGE && begun && (told & ABORT(1))));
	REQUIRE(funded, (told & DEBITS) != 3);
	REQUIRE(durable, REMEMBERS(0) && REMEMBERS(1));
	REQUIRE(recoverable, overBudget || WITHIN(told & 3, decisions | KNOWS(0) | KNOWS(1)));
	REQUIRE(defined, !acknowledged || home[owner[0]] != VALID || definition[owner[0]]);
	REQUIRE(fresh, (!ANSWERS(0) || WITHIN(confirmed, POSTED(0))) && (!ANSWERS(1) || WITHIN(confirmed, POSTED(1))))
}

/* Checked whenever the system has no step left. LIVE shows that it always gets there. */
#define SURVIVES(r) (phase == ON && strict == 3 && roster[r] == CURRENT && RUNS(r))
#if COVER
/* The roster can only add to this demand. If it could excuse a region, ending a cover early would excuse the outage. */
#ifdef DEMAND_SHARED
#define AWAITS_CONSENT(r) 0
#else
#define AWAITS_CONSENT(r) (restarted[r] && OWNS(0) && OWNS(1))
#endif
#define IS_ABLE(r) (RUNS(r) && !excused[r] && !BEING_TAKEN(r) && !AWAITS_CONSENT(r))
#define MUST_SERVE(r) ((IS_ABLE(r) || SURVIVES(r)) && WITHIN(marks & forgotten[r], journal[r]))
#else
#define MUST_SERVE(r) SURVIVES(r)
#endif
inline atRest() {
	if
#ifndef MAY_STALL
	:: RUNS(0) && RUNS(1) || MUST_SERVE(0) || MUST_SERVE(1) ->
		REQUIRE(resumes, SERVICE && !holds[owner[0]] && WITHIN(told & DEBITS, POSTED(owner[0])) &&
			(!up[0] || !up[1] || SURVIVES(0) && SURVIVES(1) && owner[0] == first[0] && owner[1] == first[1]));
		REQUIRE(atomicity, !(MESSAGE && begun) || (told & COMMIT(1)))
#endif
	:: else
	fi
}

inline revise() {
	plan[0] = (BROKEN(BLIND_ROSTER) && plan[0] == DEPOSE -> DEPOSE : 0);
	plan[1] = (BROKEN(BLIND_ROSTER) && plan[1] == DEPOSE -> DEPOSE : 0);
#if COVER
	raising[0] = (BROKEN(BLIND_MARKS) -> raising[0] : 0); raising[1] = (BROKEN(BLIND_MARKS) -> raising[1] : 0);
#endif
	heads[0] = 0; heads[1] = 0
}

inline forget(r) {
#if COVER
	raising[r] = 0; removing[r] = 0; checked[r] = 0;
#endif
	serves[AT(r, 0)] = 0; serves[AT(r, 1)] = 0; tx[AT(r, 0)] = 0; tx[AT(r, 1)] = 0;
	home[r] = 0; stored[r] = 0; ledger[r] = 0; holds[r] = 0
}

/* A transaction's steps at the account's home h. A coordinator that has the current epochs accepts only the current home. */
#define CALLS(r, t, h) (RUNS(r) && POSTS(h) && (home[h] == VALID || home[h] == STALE && r == h))
inline atHome(r, t, h) {
	if
	:: d_step { /* The try. A client may send it to any home. */
		tx[AT(r, t)] == OPEN && !IS_MESSAGE(t) && (CALLS(r, t, h) || BY_CLIENT(t) && RUNS(r) && POSTS(h) && home[h]) ->
		if
		:: (POSTED(h) & (DEBITS | ABORT(t))) || (holds[h] & ~COMMIT(t)) -> tx[AT(r, t)] = ABORTING
		:: else -> holds[h] = COMMIT(t); tx[AT(r, t)] = (BY_CLIENT(t) && !BROKEN(TRUST_CLIENT) -> SUBMITTED : TRIED)
		fi }
#if CLIENT
	:: d_step { /* A client's commit checks its hold, and then the home's epoch. */
		tx[AT(r, t)] == SUBMITTED && CALLS(r, t, h) && home[h] == VALID ->
		tx[AT(r, t)] = (holds[h] & COMMIT(t) -> TRIED : ABORTING) }
#endif
	:: d_step { /* The confirm or cancel. A confirm needs no hold. */
		(stored[r] & EITHER(t)) && CALLS(r, t, h) ->
		outcome = stored[r] & EITHER(t);
		ledger[h] = ledger[h] | outcome; holds[h] = holds[h] & ~COMMIT(t); confirmed = confirmed | outcome & DEBITS;
		journal[r] = journal[r] | outcome; stored[r] = stored[r] & ~outcome; regional = regional & ~COMMIT(t) }
	fi
}

inline inSlot(r, o, t) {
	if
	:: atHome(r, t, 0)
	:: atHome(r, t, 1)
	:: d_step { /* The decision. An open message is checked back, and its client has committed. */
		RUNS(r) && (tx[AT(r, t)] == TRIED || tx[AT(r, t)] == ABORTING || tx[AT(r, t)] == CREDIT_ONLY || IS_MESSAGE(t) && tx[AT(r, t)] == OPEN) &&
		(serves[AT(r, t)] == VALID || (regional & COMMIT(t)) || BROKEN(NO_EPOCH)) ->
		outcome = (tx[AT(r, t)] == ABORTING -> ABORT(t) : COMMIT(t));
		if
		:: regional & COMMIT(t)
		:: else -> outcome = (decisions & EITHER(t) -> decisions & EITHER(t) : outcome); decisions = decisions | outcome
		fi;
		halfCommitted = halfCommitted || tx[AT(r, t)] == CREDIT_ONLY && outcome == COMMIT(t);
		row = row && t == 0; stored[r] = stored[r] | outcome; told = told | outcome; tx[AT(r, t)] = 0 }
	:: d_step { /* A hold without a transaction is aborted. */
		RUNS(r) && serves[AT(r, t)] == VALID && !tx[AT(r, t)] && !(KNOWS(r) & EITHER(t)) &&
		home[owner[0]] == VALID && POSTS(owner[0]) && (holds[owner[0]] & COMMIT(t)) -> tx[AT(r, t)] = ABORTING }
	:: d_step { /* Replication, which ends at a forced seal. */
#if COVER
		!(lost[o] & COMMIT(t)) &&
#endif
		RUNS(r) && RUNS(o) && !(lost[r] & COMMIT(t)) && !WITHIN(journal[r] & EITHER(t), journal[o]) ->
		journal[o] = journal[o] | journal[r] & EITHER(t) }
#if COVER
	:: d_step { /* Trimming picks a decision, and reads the roster. The other region's acknowledgement may be outdated. */
		RUNS(r) && serves[AT(r, t)] && (decisions & journal[r] & ~raising[r] & ~removing[r] & EITHER(t)) &&
		(!IS_OUT(r) || BROKEN(TRIM_WHILE_OUT)) && (cover[o] == TRIMMED || !IS_OUT(o) && ((journal[o] | forgotten[o]) & EITHER(t))) ->
		raising[r] = raising[r] | journal[r] & EITHER(t) }
	:: d_step { /* The removal compares only the epoch that the holder has by then. */
		(removing[r] & EITHER(t)) && serves[AT(r, t)] == VALID && !tx[AT(r, t)] && !(stored[r] & EITHER(t)) ->
		decisions = decisions & ~EITHER(t); removing[r] = removing[r] & ~EITHER(t) }
	:: d_step { /* A deposed region gives up the slot, and cuts its journal back to the seal. */
		RUNS(r) && (lost[r] & COMMIT(t)) ->
		journal[r] = journal[r] & (sealed[r] | ~EITHER(t)); sealed[r] = sealed[r] & ~EITHER(t); lost[r] = lost[r] & ~COMMIT(t);
		serves[AT(r, t)] = 0; tx[AT(r, t)] = 0; stored[r] = stored[r] & ~EITHER(t);
		if
		:: t == 0 -> home[r] = 0; holds[r] = 0
		:: else
		fi }
#else
	:: d_step { /* Trimming picks a decision, and reads the roster. */
		RUNS(r) && serves[AT(r, t)] == VALID && (decisions & journal[r] & ~picked & EITHER(t)) &&
		((journal[o] & EITHER(t)) || IS_OUT(o) && (overBudget || BROKEN(TRIM_AT_ONCE))) -> picked = picked | EITHER(t) }
	:: d_step { /* The removal compares only the epoch. */
		owner[t] == r && (picked & EITHER(t)) -> decisions = decisions & ~EITHER(t); picked = picked & ~EITHER(t) }
#endif
	:: d_step { /* The take. */
#if COVER
		checked[r] && (WITHIN(marks & EITHER(t), journal[r]) || SEALS_UNCHECKED) &&
#endif
		LEADS(r) && IS_OUT(o) && owner[t] == o ->
		owner[t] = r; lost[o] = lost[o] | COMMIT(t); picked = picked & ~EITHER(t);
#if COVER
		sealed[o] = sealed[o] | journal[r] & EITHER(t); taken = taken | COMMIT(t); checked[r] = OWNS(o);
		plan[o] = 0; /* Both writes of a promotion compare the epochs. */
#endif
		serves[AT(o, t)] = (serves[AT(o, t)] -> STALE : 0);
		if
		:: t == 0 -> home[o] = (home[o] -> STALE : 0); released = 0
		:: else
		fi }
	:: d_step { /* The new owner imports the slot. */
		LEADS(r) && owner[t] == r && serves[AT(r, t)] != VALID ->
#if COVER
		taken = taken & ~COMMIT(t);
#endif
		serves[AT(r, t)] = VALID; stored[r] = stored[r] | decisions & ~journal[r] & EITHER(t);
		tx[AT(r, t)] = (t == 1 && row -> (MESSAGE && !BROKEN(ABORT_MESSAGE) -> OPEN : ABORTING) : 0) }
	:: d_step { /* The failback of one slot. Its account follows later. */
		LEADS(r) && roster[o] == CURRENT && SETTLED && owner[t] == r && first[t] == o ->
		owner[t] = o; serves[AT(r, t)] = 0; serves[AT(o, t)] = VALID; picked = picked & ~EITHER(t);
		tx[AT(o, t)] = tx[AT(r, t)]; tx[AT(r, t)] = 0; journal[o] = journal[o] | journal[r] & EITHER(t);
		stored[o] = stored[o] | stored[r] & EITHER(t); stored[r] = stored[r] & ~EITHER(t);
		if
		:: t == 0 -> home[r] = 0; released = 1
		:: else
		fi }
#if ENTER
	:: d_step { /* The raise, or its reverse. */
		owner[t] == r && SETTLED && (strict & COMMIT(t) -> phase == OFF : phase == ENTERING) -> strict = strict ^ COMMIT(t) }
	:: d_step { owner[t] == r && RUNS(r) && ((adopted ^ strict) & COMMIT(t)) -> adopted = adopted ^ COMMIT(t) }
#endif
	fi
}

#if COVER
#define MAY_PROMOTE(r) (POSTS(r) && (cover[r] == COVERED || cover[r] == TRIMMED && BROKEN(PROMOTE_TRIMMED)) && \
	!BEING_TAKEN(r) && !lost[r] && REACHES_MARKS(r))
#define WATCHES(r) (LEADS(r) || MAY_PROMOTE(r))
#define MAY_JOIN(r) (roster[r] == JOINING || BROKEN(SKIP_JOINING) && cover[r] == COVERED && !OWNS(r) && !lost[r])
#define COPIED(r, o) (cover[o] == COVERED -> kept : definition[r])
#else
#define WATCHES(r) LEADS(r)
#define MAY_JOIN(r) (roster[r] == JOINING)
#define COPIED(r, o) definition[r]
#endif
#define RECOVERS(r, o) (LEADS(r) && IS_OUT(o) && up[o] && !OWNS(o) && SERVICE)
#define MAY_DEPOSE(r, o) (WATCHES(r) && roster[o] != OUT && plan[r] != DEPOSE && !(BROKEN(AWAIT_HEALTHY) && restarted[r]))
inline inRegion(r, o) {
	if
	:: inSlot(r, o, 0)
	:: inSlot(r, o, 1)
	:: d_step { MAY_DEPOSE(r, o) && !RUNS(o) -> plan[r] = DEPOSE; heads[r] = 0 }
	:: d_step {
		plan[r] == DEPOSE ->
#if COVER
		cover[o] = (roster[o] == CURRENT || cover[o] == COVERED -> COVERED : 0);
#endif
		plan[r] = 0; roster[o] = OUT; revise() }
#if COVER
	:: d_step { /* Once no region is current, a covered one restores the kept definitions. */
		MAY_PROMOTE(r) && roster[o] != CURRENT && !plan[r] -> plan[r] = PROMOTE; definition[r] = definition[r] || kept }
	:: d_step { plan[r] == PROMOTE -> roster[r] = CURRENT; cover[r] = 0; revise() }
	:: d_step { /* A takeover checks the marks once. A later write of the roster does not void that. */
		LEADS(r) && IS_OUT(o) && OWNS(o) && !checked[r] && REACHES_MARKS(r) -> checked[r] = 1 }
	:: d_step { /* Raising the marks compares the roster. */
		raising[r] -> marks = marks | raising[r]; removing[r] = removing[r] | raising[r]; raising[r] = 0 }
	:: d_step { RUNS(r) && kept && cover[r] != COVERED && cover[o] != COVERED -> kept = 0 }
	:: d_step { /* The cover ends before the recovery replaces data. */
		RECOVERS(r, o) && cover[o] == COVERED && (refused[o] && !BROKEN(SEED_COVERED) || BROKEN(UNCOVER_AT_ONCE)) -> cover[o] = 0; revise() }
	:: d_step { /* A seed begins. The stores are no longer refused, and still lack what it will copy. */
		RECOVERS(r, o) && refused[o] && (cover[o] != COVERED || BROKEN(SEED_COVERED)) -> refused[o] = 0 }
	:: d_step { /* The recovery of a covered region only awaits its hand-back. */
		RECOVERS(r, o) && cover[o] == COVERED && !refused[o] && !lost[o] && !BROKEN(SKIP_JOINING) -> roster[o] = JOINING; revise() }
#endif
	:: d_step { /* The promotion posts decided debits, and recreates the holds of surviving transactions. */
		LEADS(r) && POSTS(r) && IS_OUT(o) && owner[0] == r && serves[AT(r, 0)] == VALID && home[r] != VALID && (!OWNS(o) || BROKEN(PROMOTE_EARLY)) ->
		home[r] = VALID; released = 0; ledger[r] = ledger[r] | decisions | stored[r]; holds[r] = REBUILT(r, 0) | REBUILT(r, 1) }
	:: d_step { /* The account arrives after a failback. */
		released && owner[0] == r && POSTS(r) && POSTS(o) ->
		released = 0; home[r] = VALID; ledger[r] = ledger[r] | POSTED(o); holds[r] = holds[o]; holds[o] = 0 }
	:: d_step { /* The recovery. */
#if COVER
		cover[o] != COVERED && !refused[o] &&
#endif
		RECOVERS(r, o) ->
#if COVER
		cover[o] = 0; sealed[o] = 0;
#endif
		forget(o); journal[o] = journal[o] & journal[r]; lost[o] = 0; refused[o] = 0; roster[o] = JOINING; revise() }
	:: d_step { /* The admission reads the heads, and copies the definitions. A covered region gets only the kept ones. */
		LEADS(r) && MAY_JOIN(o) && RUNS(o) && !plan[r] ->
		plan[r] = ADMIT; heads[r] = (BROKEN(ADMIT_AT_ONCE) -> 0 : journal[r]);
		definition[o] = definition[o] || COPIED(r, o) && !BROKEN(ADMIT_BY_HEADS) }
	:: d_step {
		plan[r] == ADMIT && WITHIN(heads[r], journal[o]) ->
#if COVER
		cover[o] = 0; excused[o] = refused[o];
#endif
		roster[o] = CURRENT; revise() }
#if RESTART && COVER
	:: d_step { /* A restarted database awaits a silent region only if both own slots. checkpoint.pml has the reasons. */
		RUNS(r) && restarted[r] && (RUNS(o) || !OWNS(o) || !OWNS(r) && !BROKEN(AWAIT_OWNERS)) -> restarted[r] = 0 }
#elif RESTART
	:: d_step { RUNS(r) && restarted[r] && (RUNS(o) || IS_OUT(o)) -> restarted[r] = 0 }
#endif
#if DEFINE
	:: d_step { RUNS(r) && RUNS(o) && definition[r] && !definition[o] -> definition[o] = 1 }
	:: d_step {
#if COVER
		roster[r] == CURRENT &&
#endif
		RUNS(r) && defining[r] && (home[r] == VALID || BROKEN(ACK_AT_OLD_HOME)) &&
		(definition[o] || IS_OUT(o) || phase == OFF || BROKEN(ACK_UNDELIVERED)) ->
#if COVER
		kept = kept || cover[o] == COVERED && !BROKEN(KEEP_NOTHING);
#endif
		defining[r] = 0; acknowledged = 1 }
#endif
	fi
}

inline enter() {
	if
	:: d_step { phase == OFF && !strict && SETTLED || phase == ON && !PROTECTED -> phase = ENTERING; revise() }
	:: d_step {
		phase == ENTERING && SETTLED && !plan[0] && WITHIN(PROOF, strict) && (WITHIN(PROOF, adopted & ~regional) || BROKEN(TRUST_FLAGS)) ->
		plan[0] = PROTECT; heads[0] = journal[0] | journal[1];
		if
		:: (definition[0] || definition[1]) && !BROKEN(PROTECT_BY_HEADS) -> definition[0] = 1; definition[1] = 1
		:: else
		fi }
	:: d_step {
		plan[0] == PROTECT && WITHIN(heads[0], journal[0] & journal[1]) ->
		phase = ON; roster[0] = CURRENT; roster[1] = CURRENT; revise() }
	fi
}

/* A client begins, or repeats its request. One that has registered its debit before adds only the credit. */
inline request(r, t) {
	d_step {
		(TXS & COMMIT(t)) && RUNS(r) && serves[AT(r, t)] && !tx[AT(r, t)] && !(KNOWS(r) & EITHER(t)) && (!NEEDS_ROW(t) || serves[AT(r, t)] == VALID) ->
		tx[AT(r, t)] = (BY_CLIENT(t) && begun -> CREDIT_ONLY : OPEN);
		regional = regional | COMMIT(t) & ~adopted; row = row || NEEDS_ROW(t); begun = begun || BY_CLIENT(t) || IS_MESSAGE(t) }
}

/* A region restarts on an old journal, and nothing refuses it. It loses outcomes only in slots that it does not own. */
#define OWNED(r) ((owner[0] == (r) -> EITHER(0) : 0) | (owner[1] == (r) -> EITHER(1) : 0))
inline rollBack(r, o, outcomes) {
	d_step {
		!wiped && (journal[r] & outcomes) && !(OWNED(r) & outcomes) ->
		wiped = 1; checked[r] = checked[r] && NO_RESTART; forgotten[r] = journal[r] & journal[o] & outcomes;
		ledger[r] = (home[r] -> POSTED(r) : ledger[r]); journal[r] = journal[r] & ~outcomes }
}

/* These steps need not ever happen. */
inline environment(r, o) {
	if
	:: request(r, 0)
	:: request(r, 1)
	:: d_step { faults < FAULTS && up[r] -> faults++; up[r] = 0 }
	:: d_step { faults < FAULTS && MAY_DEPOSE(r, o) && RUNS(o) -> faults++; plan[r] = DEPOSE; heads[r] = 0 }
	:: d_step { !up[r] -> up[r] = 1 }
	:: d_step { /* Blank disks. They are refused until the region has been recovered. */
		!up[r] && !wiped && !ENTER ->
#if COVER
		forgotten[r] = journal[r] & journal[o]; excused[r] = 1;
#endif
		wiped = 1; forget(r); journal[r] = 0; definition[r] = 0; defining[r] = 0; refused[r] = !BROKEN(TRUST_DISKS) }
#if COVER
	:: d_step { LEADS(r) && IS_OUT(o) && cover[o] != TRIMMED -> overBudget = 1; excused[o] = 1; cover[o] = TRIMMED; revise() }
	:: d_step { /* A joining region loses only its cover. Trimming still awaits its journal. */
		LEADS(r) && roster[o] == JOINING && cover[o] == COVERED ->
		overBudget = 1; excused[o] = 1; cover[o] = (BROKEN(TRIM_JOINING) -> TRIMMED : 0); revise() }
#else
	:: d_step { IS_OUT(o) && !overBudget && (decisions & journal[r] & ~journal[o]) -> overBudget = 1 }
#endif
#if ROLLBACK
	:: rollBack(r, o, EITHER(0))
	:: rollBack(r, o, EITHER(1))
	:: rollBack(r, o, (EITHER(0) | EITHER(1)))
#endif
#if RESTART
	:: d_step { faults < FAULTS && POSTS(r) -> faults++; restarted[r] = 1 }
#endif
#if DEFINE
	:: d_step { POSTS(r) && home[r] && !definition[r] -> definition[r] = 1; defining[r] = 1 }
#endif
	fi
}

#define UNFINISHED(t) (tx[AT(owner[t], t)] || (stored[owner[t]] & EITHER(t)) -> COMMIT(t) : 0)
active proctype deployment() {
	atomic {
		if
		:: first[1] = 0
		:: first[1] = 1
		fi;
		owner[1] = first[1]; serves[0] = VALID; serves[AT(owner[1], 1)] = VALID; home[0] = VALID;
		up[0] = 1; up[1] = 1; roster[0] = CURRENT; roster[1] = CURRENT;
		phase = (ENTER -> OFF : ON); strict = (ENTER -> 0 : 3); adopted = strict
	}
#ifdef LIVE
accept: /* The faults are bounded, so any cycle is a livelock. */
#endif
	do
	:: atomic {
		if
		:: environment(0, 1)
		:: environment(1, 0)
#if ENTER
		:: d_step { faults < FAULTS && phase == ON && SETTLED -> faults++; phase = OFF; revise() }
		:: d_step { /* The arbiter is restored without its decisions, and the operator runs region restored. */
			faults < FAULTS && phase == ON && SETTLED -> faults++; decisions = 0; picked = 0; row = 0; revise();
			if
			:: BROKEN(TRUST_RESTORED)
			:: else -> strict = 0; adopted = 0; regional = UNFINISHED(0) | UNFINISHED(1)
			fi }
#endif
		:: outcome = 0; /* This keeps the environment out of the else below. */
			if
			:: inRegion(0, 1)
			:: inRegion(1, 0)
#if ENTER
			:: enter()
#endif
			:: else -> atRest(); break
			fi
		fi;
		outcome = 0;
		d_step { invariants() }
	}
	od
}
