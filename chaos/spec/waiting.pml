/*
 * A row that SQL rejects waits, while its record takes every posting (replicated/waitingrows.go, sidecar/write.go).
 *
 * One replica has two accounts and a unique index. Each account's opening has the same value, and a credit and a closing may follow.
 * The two accounts' postings arrive in any order. A closing erases the value, and the team may then delete the row.
 * Each step is one local transaction.
 */
#include "common.pml"

mtype = { FAIL_THE_APPLY, UPSERT, WAITING_IS_DAMAGE, LIST_AFTERWARDS, NEVER_RETRY, REINSERT_DELETED };

/* A state is the number of the account's postings. */
#define OPENED 1
#define CREDITED 2
#define CLOSED 3
#define HAS_VALUE(state) (state == OPENED || state == CREDITED)

/* row is 0 if it is missing. */
byte committed[2], record[2], row[2], waits[2], unlisted[2], deleted[2];

#define COLLIDES(a, state) (HAS_VALUE(state) && HAS_VALUE(row[1 - a]))
#define IS_DELETED(a) (record[a] == CLOSED && !row[a])
/* A call takes a missing or different row for damage, unless the row is excused. */
#define IS_USABLE(a) (row[a] == record[a] || waits[a] && !BROKEN(WAITING_IS_DAMAGE) || IS_DELETED(a))
#define IS_SHOWN(a) (row[a] == record[a] || IS_DELETED(a) || COLLIDES(a, record[a]) && waits[a])

hidden byte usable, erased, posted, shown;

inline invariants() {
	REQUIRE(usable, IS_USABLE(0) && IS_USABLE(1));
	REQUIRE(erased, !(deleted[0] && row[0]) && !(deleted[1] && row[1]))
}

/* No posting waits for a row, and a row waits only while its cause lasts. */
inline atRest() {
	REQUIRE(posted, record[0] == committed[0] && record[1] == committed[1]);
	REQUIRE(shown, IS_SHOWN(0) && IS_SHOWN(1) && !(waits[0] && row[0] == record[0]) && !(waits[1] && row[1] == record[1]))
}

inline start() { skip }

/* The listing changes in the transaction that writes the record. */
inline writeRow(a) {
	if
	:: IS_DELETED(a) && !BROKEN(REINSERT_DELETED) -> waits[a] = 0
	:: COLLIDES(a, record[a]) && BROKEN(UPSERT) -> row[1 - a] = 0; row[a] = record[a]
	:: COLLIDES(a, record[a]) && BROKEN(LIST_AFTERWARDS) -> unlisted[a] = 1
	:: COLLIDES(a, record[a]) && !BROKEN(UPSERT) && !BROKEN(LIST_AFTERWARDS) -> waits[a] = 1
	:: else -> row[a] = record[a]; waits[a] = 0
	fi
}

inline forAccount(a) {
	if
	:: d_step { record[a] < committed[a] && !(BROKEN(FAIL_THE_APPLY) && COLLIDES(a, (record[a] + 1))) -> record[a]++; writeRow(a) }
	:: d_step { waits[a] && !COLLIDES(a, record[a]) && !BROKEN(NEVER_RETRY) -> writeRow(a) } /* Other retries change nothing. */
	:: d_step { unlisted[a] -> unlisted[a] = 0; waits[a] = 1 }
	fi
}

inline system() {
	if
	:: forAccount(0)
	:: forAccount(1)
	fi
}

inline requests(a) {
	if
	:: d_step { committed[a] < CLOSED -> committed[a]++ }
	:: d_step { row[a] == CLOSED && !deleted[a] -> row[a] = 0; deleted[a] = 1 }
	:: d_step { deleted[a] == 1 -> deleted[a] = 2; writeRow(a) } /* A repair rewrites the row from its record. */
	fi
}

inline environment() {
	if
	:: requests(0)
	:: requests(1)
	fi
}

active proctype deployment() { search() }
