/*
 * A read, or a try, that must see every commit that was acknowledged before it began (package accountread).
 *
 * Two credits go to one account. Credit 0 is in a slot of east, and credit 1 in a slot of west. Either region is the account's home.
 * West may take over once. East keeps running then, and the reader learns of it only from the arbiter.
 * A commit's confirm is deferred until its owner is asked. A credit may stay undecided for ever.
 *
 * The try needs all the credits that were acknowledged when it began. The promoted replica may reject a posting, which blocks the account.
 */
#include "common.pml"

mtype = {
	FIRST_TRY, FETCH, CONFIRM_HOME, ASK, CONFIRM_OWNERS, JUDGE, POLL, SECOND_TRY, ANSWERED,

	FLUSH_LOCALLY, CONFIRM_ONLY_ACCOUNT, TRUST_SETTLED, KEEP_INQUIRY, AWAIT_UNDECIDED, NO_SECOND_TRY, IGNORE_NEW_HOME, READ_BLOCKED
};

#define EAST 0
#define WEST 1
#define BOTH 3

/* Sets of credits are masks. settled has those whose owners have had an answer to the confirm. */
byte tried, committed, committedInEast, asked, settled;
byte held[2], posted[2];
bit home, isFailedOver, isBlocked;

/* The reader. Its view is whether it knows of the failover, and an account's epoch is represented by its home. */
mtype step;
bit isTry, view, firstHome, readAt, hasInquiry, inquiredAt, tryAt, askedDeposed;
byte needed, value, holds, awaited, undecided;
bit sawOldValue, wasRefused;

#define HOME_IN_VIEW (view -> WEST : firstHome)

hidden byte fresh, spendable, answered;

inline invariants() {
	REQUIRE(fresh, !sawOldValue);
	REQUIRE(spendable, !wasRefused)
}

inline atRest() { REQUIRE(answered, !step || step == ANSWERED) }

inline start() {
	if
	:: home = EAST
	:: home = WEST
	fi;
	firstHome = home
}

inline answer() { step = ANSWERED; value = 0; holds = 0; awaited = 0; undecided = 0 }

/* A call goes to the current home. A deposed coordinator has another, but cannot store the abort that follows a refusal. */
inline beginTry() { step = FIRST_TRY; tryAt = home; hasInquiry = 0; awaited = 0 }

inline reader() {
	if
	:: d_step {
		step == FIRST_TRY ->
		if
		:: WITHIN(needed, posted[tryAt]) -> answer()
		:: !WITHIN(needed, posted[tryAt]) && !held[tryAt] -> wasRefused = 1; answer()
		:: else -> step = FETCH
		fi }
	:: d_step { /* A blocked account gets an error. */
		step == FETCH ->
		readAt = HOME_IN_VIEW; value = posted[readAt]; holds = held[readAt];
		if
		:: isBlocked && readAt == WEST && !BROKEN(READ_BLOCKED) -> answer()
		:: else -> step = CONFIRM_HOME
		fi }
	:: d_step { /* The arbiter confirms the account's epoch. Only the first reading of an epoch leads to questions. */
		step == CONFIRM_HOME ->
		if
		:: readAt != home -> view = 1; step = FETCH
		:: readAt == home && hasInquiry && (inquiredAt == readAt || BROKEN(KEEP_INQUIRY)) -> step = JUDGE
		:: else -> step = ASK
		fi }
	:: d_step { /* Asking sends the deferred confirms. A deposed east knows only its own decisions. */
		step == ASK ->
		askedDeposed = !view;
		awaited = holds & (view -> committed : committedInEast | committed & 2);
		awaited = awaited & (BROKEN(FLUSH_LOCALLY) -> 1 : BOTH) & (BROKEN(TRUST_SETTLED) -> ~settled : BOTH);
		undecided = holds & ~awaited; asked = asked | awaited; step = CONFIRM_OWNERS }
	:: d_step { /* An answer that is no decision counts only if the arbiter still has its slot's epoch. */
		step == CONFIRM_OWNERS ->
		if
		:: (undecided & 1) && askedDeposed && isFailedOver && !BROKEN(CONFIRM_ONLY_ACCOUNT) -> view = 1; hasInquiry = 0; step = FETCH
		:: else -> hasInquiry = 1; inquiredAt = readAt; awaited = (BROKEN(AWAIT_UNDECIDED) -> holds : awaited); step = JUDGE
		fi }
	:: d_step {
		step == JUDGE ->
		if
		:: holds & awaited -> step = POLL
		:: !(holds & awaited) && !isTry -> sawOldValue = !WITHIN(needed, value); answer()
		:: !(holds & awaited) && isTry && !awaited && BROKEN(NO_SECOND_TRY) -> wasRefused = 1; answer()
		:: else -> step = SECOND_TRY
		fi }
	:: d_step { step == POLL && (held[readAt] != holds || readAt != home) -> step = FETCH } /* Other polls repeat the last reading. */
	:: d_step { /* The same call is sent again. The engine makes a new one after a deferral. */
		step == SECOND_TRY ->
		if
		:: WITHIN(needed, posted[tryAt]) -> answer()
		:: !WITHIN(needed, posted[tryAt]) && held[tryAt] && tryAt != inquiredAt && !BROKEN(IGNORE_NEW_HOME) -> beginTry()
		:: else -> wasRefused = 1; answer()
		fi }
	fi
}

inline post(credit) { held[home] = held[home] & ~credit; posted[home] = posted[home] | credit; settled = settled | credit }

/* After a failover, the new owner or the applier ends a commit's hold without being asked. */
#define IS_DUE(credit) ((held[home] & committed & credit) && ((asked & credit) || isFailedOver))
inline system() {
	if
	:: reader()
	:: d_step { IS_DUE(1) -> post(1) }
	:: d_step { IS_DUE(2) -> post(2) }
	fi
}

inline client(credit) {
	if
	:: d_step { !(tried & credit) -> tried = tried | credit; held[home] = held[home] | credit }
	:: d_step {
		(tried & ~committed & credit) ->
		committed = committed | credit; committedInEast = committedInEast | (isFailedOver -> 0 : credit & 1) }
	:: d_step { (held[home] & committed & credit) -> post(credit) }
	fi
}

/* A promotion posts a commit, or recreates its hold, even if the former home had confirmed it. */
inline failOver(recreated) {
	d_step {
		!isFailedOver && (home == EAST || recreated == 0) ->
		isFailedOver = 1;
		if
		:: home == EAST -> home = WEST; posted[WEST] = committed & ~recreated; held[WEST] = tried & ~posted[WEST]
		:: else
		fi }
}

inline environment() {
	if
	:: client(1)
	:: client(2)
	:: failOver(0)
	:: failOver(1)
	:: failOver(2)
	:: failOver(BOTH)
	:: d_step { /* The account is blocked instead. The model omits its tries, which get a retryable answer. */
		!isFailedOver && home == EAST && !isTry -> isFailedOver = 1; isBlocked = 1; home = WEST; held[WEST] = tried & ~committed }
	:: d_step { isFailedOver && !view -> view = 1 }
	:: d_step { !step -> needed = committed; step = FETCH }
	:: d_step { !step && !isBlocked -> needed = committed; isTry = 1; beginTry() }
	fi
}

active proctype deployment() { search() }
