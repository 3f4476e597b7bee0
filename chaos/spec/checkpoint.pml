/*
 * The admission of east's database on a new server while west is silent (participantstore/checkpoints.go, silence.go, entry.go).
 *
 * Server 0 is the original. Server 1 has a copy from any earlier moment, so it is a restart, a clone or an old snapshot.
 * West never answers east, but may still reach the arbiter and both servers. The account has one unit, and each region may debit it.
 * A database and a position are both sets of commits. East's own witness is durable.
 *
 * Before a rejoin blocks an account, east has a checkpoint of the current owners. The model assumes that; no step enforces it.
 */
#include "common.pml"

mtype = {
	SHARING, /* East is the account's home, and west has the slot of its own debit. */
	REPLICA, /* West has every slot, and may freeze the account. */
	COVERED, /* West has every slot, and east needs its database to become current. */
	DAMAGED, /* West has every slot, and east rejoins with an account that lacks west's debit. */
	TRIED, DECIDED, FINISHED, BEGUN, WRITTEN, STORED, DONE, STARTED, CHECKED, ANNOUNCED, HEARD, REFUSED,

	TRUST_WITNESSES, FORGET_BLOCKS, UNGUARDED_CHECKPOINT, READ_BEFORE_TOKEN, ADMIT_WITH_SLOTS, NO_REPLAY,
	TRY_DURING_REPLAY, REPLAY_APPLIED, AWAIT_OWNERS
};

/* The commits of east's database. FOLDED removes the entry by which a repeat of POSTING is recognized. */
#define FREEZE 1
#define BLOCK 2
#define HOLD 4
#define POSTING 8
#define FOLDED 16
#define SPENT 32
#define HOME 64
#define ENTRY_TOKEN 128
#define OWNERS_TOKEN 256
#define REJOIN_TOKEN 512

mtype scenario;
short db[2], eastKnows, westKnows;

/* The arbiter. */
short checkpoint;
bit westOwns, eastIsCurrent, hasToken, ownersAreCheckpointed;

/* East. */
mtype entry;
bit server, isCopied, isReplaying, hasNewGeneration, journal, applied;

/* West. delivery is a freeze, or the admission of east. */
mtype debit, delivery;
bit bindingChanged;

/* What clients have seen. */
bit frozen, spent, spentFrozen, doubled;

#define COMMITTED (debit == DECIDED || debit == FINISHED)
#define EAST_OWNS (scenario == SHARING || !westOwns)
#define USABLE (!entry && !isReplaying)
#define WEST_REACHES(s) (s == 0 && WITHIN(westKnows, db[0]) || s == 1 && server == 1 && !entry && (hasNewGeneration || WITHIN(westKnows, db[1])))
#define DELIVERED (scenario == REPLICA -> FREEZE : REJOIN_TOKEN)
#define OMITS_CHECKPOINT (scenario == REPLICA -> BROKEN(TRUST_WITNESSES) : BROKEN(FORGET_BLOCKS))

hidden byte funded, defined, once, resumes;

inline invariants() {
	REQUIRE(funded, !(spent && COMMITTED));
	REQUIRE(defined, !spentFrozen);
	REQUIRE(once, !doubled)
}

/* A copy that has everything serves without west. */
inline atRest() {
	REQUIRE(resumes, server == 0 || !WITHIN(db[0], db[1]) || scenario == DAMAGED && !eastIsCurrent || USABLE && (db[1] & HOME))
}

inline start() {
	westOwns = 1;
	if
	:: scenario = SHARING; db[0] = HOME; eastKnows = HOME
	:: scenario = REPLICA
	:: scenario = COVERED
	:: scenario = DAMAGED; debit = FINISHED; journal = 1; applied = 1
	fi;
	eastIsCurrent = (scenario == SHARING || scenario == REPLICA);
	ownersAreCheckpointed = (scenario != COVERED)
}

inline eastWrites(commits) { db[server] = db[server] | (commits); eastKnows = eastKnows | (commits) }
inline westWrites(s, commits) { db[s] = db[s] | (commits); westKnows = westKnows | (commits) }
inline reviseBinding() { bindingChanged = (delivery == BEGUN || delivery == WRITTEN) }
inline takeOver() { westOwns = 0; ownersAreCheckpointed = 0 }

inline westCalls(s) {
	if
	:: d_step { scenario == SHARING && !debit && WEST_REACHES(s) && !(db[s] & SPENT) -> westWrites(s, HOLD); debit = TRIED }
	:: d_step { scenario == SHARING && debit == DECIDED && WEST_REACHES(s) -> westWrites(s, POSTING); debit = FINISHED }
	:: d_step { scenario == DAMAGED && !(westKnows & BLOCK) && WEST_REACHES(s) -> westWrites(s, BLOCK) }
	:: d_step { delivery == BEGUN && WEST_REACHES(s) -> westWrites(s, DELIVERED); delivery = WRITTEN }
	fi
}

inline environment() {
	if
	:: westCalls(0)
	:: westCalls(1)
	:: d_step { scenario != SHARING && !debit && westOwns -> debit = FINISHED }
	:: d_step { debit == TRIED && westOwns -> debit = DECIDED }
	:: d_step { debit == FINISHED && westOwns && !journal -> journal = 1 } /* The arbiter may then drop the decision. */
	:: d_step { /* A delivery reads the bindings first. */
		!delivery && (scenario == REPLICA || westKnows & BLOCK) ->
		delivery = BEGUN; westKnows = westKnows | (hasToken -> ENTRY_TOKEN : 0) }
	:: d_step { /* Its checkpoint compares them, and a failure starts it again. */
		delivery == WRITTEN ->
		if
		:: bindingChanged && !BROKEN(UNGUARDED_CHECKPOINT) -> delivery = 0
		:: else -> delivery = STORED; checkpoint = checkpoint | (OMITS_CHECKPOINT -> 0 : DELIVERED)
		fi;
		bindingChanged = 0 }
	:: d_step { delivery == STORED && westOwns -> delivery = DONE; frozen = (scenario == REPLICA); eastIsCurrent = 1 }
	:: d_step { westOwns && eastIsCurrent -> takeOver() }
	:: d_step { applied && USABLE && (db[server] & (POSTING | FOLDED)) == POSTING -> db[server] = db[server] | FOLDED }
	:: d_step { !isCopied -> isCopied = 1; db[1] = db[0] }
	:: d_step { isCopied && server == 0 -> server = 1; entry = STARTED }
	:: d_step { /* East's debit. */
		!entry && (!isReplaying || BROKEN(TRY_DURING_REPLAY)) && (db[server] & HOME) && !(db[server] & (FREEZE | BLOCK | HOLD | POSTING | SPENT)) ->
		eastWrites(SPENT); spent = 1; spentFrozen = frozen }
	fi
}

inline enter() {
	if
	:: d_step { entry == STARTED -> eastKnows = eastKnows | checkpoint; entry = (WITHIN(eastKnows, db[1]) -> CHECKED : REFUSED) }
	:: d_step { entry == CHECKED -> eastWrites(ENTRY_TOKEN); hasToken = 1; reviseBinding(); entry = ANNOUNCED }
	:: d_step { /* The silent region is not awaited if one of the two has no slots. */
		entry == ANNOUNCED && (!westOwns || !EAST_OWNS && !BROKEN(AWAIT_OWNERS) || BROKEN(ADMIT_WITH_SLOTS)) -> entry = HEARD }
	:: d_step { /* The checkpoints are read again. If the owners have changed since theirs, a replay begins in a new generation. */
		entry == HEARD ->
		eastKnows = eastKnows | (BROKEN(READ_BEFORE_TOKEN) -> 0 : checkpoint);
		if
		:: !WITHIN(eastKnows, db[1]) -> entry = REFUSED
		:: WITHIN(eastKnows, db[1]) && !ownersAreCheckpointed && !BROKEN(NO_REPLAY) ->
			entry = 0; isReplaying = 1; hasNewGeneration = 1; reviseBinding()
		:: else -> entry = 0
		fi }
	:: d_step { isReplaying && !EAST_OWNS -> isReplaying = 0 }
	:: d_step { /* The replay posts what the applier has not, and recreates the holds of open commits. It needs every slot's holder. */
		isReplaying && !westOwns ->
		doubled = BROKEN(REPLAY_APPLIED) && journal && (db[1] & FOLDED);
		eastWrites(HOME | (journal && !applied -> POSTING : 0) | (COMMITTED && !journal -> HOLD : 0));
		isReplaying = 0 }
	fi
}

inline system() {
	if
	:: enter()
	:: d_step { server == 1 && scenario == COVERED && !eastIsCurrent && USABLE -> eastIsCurrent = 1 }
	:: d_step { server == 1 && westOwns && eastIsCurrent -> takeOver() }
	:: d_step { journal && !applied && !entry -> eastWrites(POSTING); applied = 1 }
	:: d_step { !westOwns && USABLE && !(db[server] & HOME) -> eastWrites(HOME | (COMMITTED && !applied -> POSTING : 0)) }
	:: d_step { !westOwns && COMMITTED && !journal && USABLE && (db[server] & HOME) -> eastWrites(POSTING); journal = 1 }
	:: d_step {
		!ownersAreCheckpointed && USABLE ->
		db[server] = db[server] | OWNERS_TOKEN; checkpoint = checkpoint | OWNERS_TOKEN; ownersAreCheckpointed = 1 }
	fi
}

active proctype deployment() { search() }
