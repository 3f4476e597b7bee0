/*
 * The frame of the small models. Each step is one write or one reading, and any enabled step may be next. A model defines:
 *
 *   start()        chooses the first state.
 *   environment()  has the faults and requests, which need not ever happen.
 *   system()       has the steps that happen eventually.
 *   invariants()   is checked after every step.
 *   atRest()       is checked whenever system() has no step left.
 *
 * MUTANT breaks one rule. It changes steps only; no property mentions it. Each property has a variable, so that Spin names it.
 */
#ifndef MUTANT
#define MUTANT 0
#endif
#define BROKEN(rule) (MUTANT == rule)
#define REQUIRE(name, condition) name = (condition); assert(name)
#define WITHIN(a, b) (((a) & ~(b)) == 0)

inline search() {
	atomic { start() }
#ifdef LIVE
accept: /* The faults are bounded, so any cycle is a livelock. */
#endif
	do
	:: atomic {
		if
		:: environment()
		:: skip; /* This keeps the environment out of the else below. */
			if
			:: system()
			:: else -> atRest(); break
			fi
		fi;
		d_step { invariants() }
	}
	od
}
