/*
 * A row's existence is state, and a deleted row leaves a tombstone (replicated/close.go).
 *
 * One wallet gets an insert, a new name, a credit, a debit and a delete. Its home takes their tries in any order, and each may abort.
 * A replica posts the commits in any order, without checks.
 */
#include "common.pml"

mtype = { CREDIT_ABSENT_ROW, DROP_TOMBSTONE, ERASE_ONCE, DELETE_BESIDE_HOLDS };

#define HOME 0
#define REPLICA 1

/* Each transaction is a bit. */
#define INSERT 1
#define RENAME 2
#define CREDIT 4
#define DEBIT 8
#define DELETE 16
byte held, committed, aborted, posted[2];

/* A region's record. names counts the personal values that it has been given. balance leaves out the holds. */
bit exists[2], deleted[2];
byte names[2];
short balance[2];

#define HAS(set, t) (((set) & (t)) != 0)
#define OWED (HAS(committed, CREDIT) - HAS(committed, DEBIT))
#define SHOWN(r) (exists[r] -> balance[r] : 0)
#define IS_ERASED(r) (!HAS(posted[r], DELETE) || !exists[r] && !names[r])

hidden byte erased, conserved, equal;

inline invariants() { REQUIRE(erased, IS_ERASED(HOME) && IS_ERASED(REPLICA)) }

/* The other side of each transfer is posted, so the table must show this side. */
inline atRest() {
	REQUIRE(conserved, SHOWN(HOME) == OWED && OWED >= 0);
	REQUIRE(equal, exists[HOME] == exists[REPLICA] && names[HOME] == names[REPLICA] && SHOWN(HOME) == SHOWN(REPLICA))
}

inline start() { skip }

#define AVAILABLE (balance[HOME] - HAS(held, DEBIT))
#define IS_OPEN (!deleted[HOME] && !HAS(held, DELETE))

inline try(t, condition) { d_step { !HAS(held | committed | aborted, t) && IS_OPEN && condition -> held = held | t } }

inline commit(t) { d_step { HAS(held & ~committed & ~aborted, t) -> committed = committed | t } }

inline environment() {
	if
	:: try(INSERT, !exists[HOME])
	:: try(RENAME, exists[HOME])
	:: try(CREDIT, (exists[HOME] || BROKEN(CREDIT_ABSENT_ROW)))
	:: try(DEBIT, exists[HOME] && AVAILABLE > 0)
	:: try(DELETE, exists[HOME] && AVAILABLE == 0 && (!held || BROKEN(DELETE_BESIDE_HOLDS)))
	:: commit(INSERT)
	:: commit(RENAME)
	:: commit(CREDIT)
	:: commit(DEBIT)
	:: commit(DELETE)
	fi
}

inline post(r, t) {
	d_step {
		HAS(committed & ~posted[r], t) ->
		posted[r] = posted[r] | t;
		held = (r == HOME -> held & ~t : held);
		exists[r] = exists[r] || t == INSERT;
		names[r] = names[r] + (t == INSERT || t == RENAME);
		balance[r] = balance[r] + (t == CREDIT) - (t == DEBIT);
		deleted[r] = deleted[r] || t == DELETE && !BROKEN(DROP_TOMBSTONE);
		if
		:: t == DELETE || deleted[r] && !BROKEN(ERASE_ONCE) -> exists[r] = 0; names[r] = 0; balance[r] = 0
		:: else
		fi
	}
}

inline finish(t) {
	if
	:: d_step { HAS(held & ~committed, t) -> held = held & ~t; aborted = aborted | t }
	:: post(HOME, t)
	:: post(REPLICA, t)
	fi
}

inline system() {
	if
	:: finish(INSERT)
	:: finish(RENAME)
	:: finish(CREDIT)
	:: finish(DEBIT)
	:: finish(DELETE)
	fi
}

active proctype deployment() { search() }
