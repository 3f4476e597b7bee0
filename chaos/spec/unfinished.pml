/*
 * A replica gets a commit's credit before the commit has finished (package unfinished).
 *
 * The commit also has a message, which may never be delivered. The home may never take the confirm, and its answer may be lost.
 * An operator may then void the credit and pay it in another way. That command reads every region before and after it stores the void.
 */
#include "common.pml"

mtype = { PENDING, DONE, VOID, STOPPED, CHECKED, STORED, COMPENSATED, APPLY_AT_DECISION, AWAIT_FINISH };

/* confirm is the owner's state of the call. A posting may be in flight for any time. */
mtype confirm, operator;
bit isDelivered, isInFlight, isSent, isApplied, homeHas, replicaHas;

#define IS_FINISHED (isDelivered && confirm != PENDING)

hidden byte conserved, replicated;

inline invariants() { REQUIRE(conserved, operator != COMPENSATED || !homeHas && !replicaHas) }

inline atRest() { REQUIRE(replicated, confirm != DONE || replicaHas) }

inline start() { confirm = PENDING }

inline system() {
	if
	:: d_step { /* The poster asks the owner. */
		!IS_FINISHED && !isSent && (confirm == DONE || confirm == PENDING && BROKEN(APPLY_AT_DECISION)) && !BROKEN(AWAIT_FINISH) ->
		isSent = 1; isInFlight = 1 }
	:: d_step { isInFlight -> isInFlight = 0; replicaHas = 1 }
	:: d_step { IS_FINISHED && !isApplied -> isApplied = 1; replicaHas = replicaHas || confirm == DONE }
	fi
}

inline environment() {
	if
	:: d_step { !isDelivered -> isDelivered = 1 }
	:: d_step { confirm == PENDING && !operator && !homeHas -> homeHas = 1 }
	:: d_step { confirm == PENDING && homeHas -> confirm = DONE }
	:: d_step { confirm == PENDING && !operator -> operator = STOPPED }
	:: d_step { operator == STOPPED && !homeHas && !replicaHas -> operator = CHECKED }
	:: d_step { operator == CHECKED && confirm == PENDING -> operator = STORED; confirm = VOID }
	:: d_step { operator == STORED && IS_FINISHED && !homeHas && !replicaHas -> operator = COMPENSATED }
	fi
}

active proctype deployment() { search() }
