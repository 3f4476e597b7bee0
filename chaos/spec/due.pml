/*
 * A row that is due runs the branch that returns its remaining money.
 *
 * The row has 2 units, and has expired. A client may capture 1, and may extend the row once. Two sweeps run at once, as they can
 * while the row's home moves. A sweep reads the row, plans to return what it has read, and tries that later.
 */
#include "common.pml"

mtype = { OMIT_MINIMUM, STOP_AT_STATUS, IGNORE_EXPIRY, REQUIRE_WITHOUT_LOCK, REUSE_GID };

#define AUTHORIZED 2

/* The row. A try subtracts from remaining. lock counts the holds that keep its expiry as it is. */
short remaining = AUTHORIZED;
byte lock;
bit isExtended, isVoided;

/* Transactions 0 and 1 are the sweeps. */
#define CAPTURE 2
#define EXTEND 3
#define PLANNED 1
#define HELD 2
#define COMMITTED 3
#define ENDED 4
byte phase[4], amount[4];
bit isGidAborted;
byte faults = 2;

/* What the commits so far add up to. */
byte paid;
bit wasExtended, voidedAfterExtension;

#define IS_SWEEP(t) (t < CAPTURE)
#define LOCKS(t) (t == EXTEND || IS_SWEEP(t) && !BROKEN(REQUIRE_WITHOUT_LOCK))
#define IS_DUE (remaining > 0 && !isExtended && !(BROKEN(STOP_AT_STATUS) && isVoided))

hidden byte funded, extended, returned;

inline invariants() {
	REQUIRE(funded, paid <= AUTHORIZED);
	REQUIRE(extended, !voidedAfterExtension)
}

inline atRest() { REQUIRE(returned, paid + remaining == AUTHORIZED && (remaining == 0 || isExtended)) }

inline start() { skip }

#define HAS_FUNDS(t) (remaining >= amount[t] || BROKEN(OMIT_MINIMUM))
#define IS_AS_READ(t) (!IS_SWEEP(t) || !isExtended || BROKEN(IGNORE_EXPIRY))
#define ADMITS(t) (HAS_FUNDS(t) && IS_AS_READ(t) && (t == CAPTURE || !lock))

/* A sweep starts again under a new gid. */
inline end(t) { phase[t] = (IS_SWEEP(t) -> 0 : ENDED); amount[t] = 0 }

inline abort(t) {
	d_step {
		phase[t] == HELD && faults ->
		faults--; remaining = remaining + amount[t]; lock = lock - LOCKS(t);
		isGidAborted = isGidAborted || IS_SWEEP(t) && BROKEN(REUSE_GID);
		end(t)
	}
}

inline environment() {
	if
	:: d_step { !phase[CAPTURE] -> phase[CAPTURE] = PLANNED; amount[CAPTURE] = 1 }
	:: d_step { !phase[EXTEND] -> phase[EXTEND] = PLANNED }
	:: abort(0)
	:: abort(1)
	:: abort(CAPTURE)
	:: abort(EXTEND)
	fi
}

/* A refused sweep starts again once the lock is free. */
inline advance(t) {
	if
	:: d_step { IS_SWEEP(t) && !phase[t] && IS_DUE && !isGidAborted && !lock -> phase[t] = PLANNED; amount[t] = remaining }
	:: d_step { phase[t] == PLANNED && ADMITS(t) -> phase[t] = HELD; remaining = remaining - amount[t]; lock = lock + LOCKS(t) }
	:: d_step { phase[t] == PLANNED && !ADMITS(t) -> end(t) }
	:: d_step {
		phase[t] == HELD -> phase[t] = COMMITTED; paid = paid + amount[t];
		wasExtended = wasExtended || t == EXTEND;
		voidedAfterExtension = voidedAfterExtension || IS_SWEEP(t) && wasExtended
	}
	:: d_step {
		phase[t] == COMMITTED -> lock = lock - LOCKS(t);
		isExtended = isExtended || t == EXTEND;
		isVoided = isVoided || IS_SWEEP(t);
		end(t)
	}
	fi
}

inline system() {
	if
	:: advance(0)
	:: advance(1)
	:: advance(CAPTURE)
	:: advance(EXTEND)
	fi
}

active proctype deployment() { search() }
