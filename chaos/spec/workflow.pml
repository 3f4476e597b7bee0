/*
 * A workflow's client runs the steps that its coordinator's progress lacks (planning/deposed.go).
 *
 * One workflow has one step, which may refuse. DTM's SDK by default does not compensate a refused step. East may be failed over
 * and go on answering. Executions do not overlap here; if they can, the client must set CompensateErrorBranch, as under DTM.
 */
#include "common.pml"

mtype = { TRUST_LOCAL_PROGRESS, STEP_ONLY_LOCAL };

#define EAST 0
#define WEST 1
#define SUCCEEDED 1
#define REFUSED 2

/* step and kept are the recorded result in a region and in the arbiter. result is the one that the running execution has. */
byte step[2], kept, decision, owner, result, at;
bool isRunning, isRecorded, applied, hasSeenRefusal;

hidden byte atomicity, durable;

inline invariants() {
	REQUIRE(atomicity, !(decision == REFUSED && applied) && !(decision == SUCCEEDED && !applied));
	REQUIRE(durable, !(hasSeenRefusal && applied))
}

inline atRest() { skip }
inline start() { skip }
inline endExecution() { isRunning = 0; isRecorded = 0; result = 0; at = 0 }

inline prepareWorkflow(region) {
	d_step {
		!isRunning && region <= owner && (region == owner && !decision || region != owner && BROKEN(TRUST_LOCAL_PROGRESS)) ->
		isRunning = 1; at = region; result = step[region]; isRecorded = (result != 0)
	}
}

inline system() {
	if
	:: d_step { isRunning && !result -> applied = 1; result = SUCCEEDED }
	:: d_step { isRunning && !result && !applied -> result = REFUSED }
	:: d_step { isRunning && at != owner && result -> endExecution() }
	:: d_step { isRunning && at == owner && result && !isRecorded ->
		kept = (BROKEN(STEP_ONLY_LOCAL) -> 0 : result); step[at] = result; isRecorded = 1; hasSeenRefusal = (result == REFUSED)
	}
	:: d_step { isRunning && at == owner && isRecorded -> decision = result; endExecution() }
	fi
}

inline environment() {
	if
	:: prepareWorkflow(EAST)
	:: prepareWorkflow(WEST)
	:: d_step { isRunning -> endExecution() }
	:: d_step { owner == EAST -> owner = WEST; step[WEST] = kept }
	fi
}

active proctype deployment() { search() }
