package sagas

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

// This file has the participant. It follows the rules of DTM's barrier, and keeps its state in memory, outside every region.

const (
	actionPath     = "/action"
	compensatePath = "/compensate"
	checkBackPath  = "/check-back"
)

var resultOf = map[int]string{http.StatusOK: "SUCCESS", http.StatusConflict: "FAILURE", http.StatusTooEarly: "ONGOING"}

func (w *Workload) serve(response http.ResponseWriter, request *http.Request) {
	status, err := w.answer(request)
	if err != nil {
		w.noteStray(fmt.Sprintf("the participant got %s: %v", request.URL, err))
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}
	response.Header().Set("Content-Type", "application/json")
	response.WriteHeader(status)
	_, _ = fmt.Fprintf(response, `{"dtm_result":%q}`, resultOf[status]) // A coordinator that misses the answer repeats the call.
}

func (w *Workload) answer(request *http.Request) (status int, _ error) {
	query, path := request.URL.Query(), request.URL.Path
	t := w.find(query.Get("gid"))
	if t == nil {
		return 0, fmt.Errorf("no client has sent the gid %q", query.Get("gid"))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if path == checkBackPath {
		return t.checkBack(), nil
	}
	number, err := strconv.Atoi(query.Get("branch_id"))
	switch {
	case err != nil || number < 1 || number > stepCount:
		return 0, fmt.Errorf("the transaction has no branch %q", query.Get("branch_id"))
	case path == actionPath:
		return t.act(number - 1), nil
	case path == compensatePath:
		return t.compensate(number - 1), nil
	}
	return 0, fmt.Errorf("no step has the path %s", path)
}

// act answers a repeated or late action with success, and leaves no barrier row after a refusal.
func (t *transaction) act(i int) (status int) {
	s := &t.state[i]
	if s.isApplied || s.isCompensated {
		return http.StatusOK
	}
	if i > 0 && !t.isConcurrent && !t.state[i-1].isInEffect() {
		t.violate("step %d was called while step %d was not in effect", i+1, i)
	}
	does := t.steps[i]
	if does == refuses {
		return http.StatusConflict
	}
	if isOngoing := does == stalls || does == waits && !t.isReleased || does == hesitates && !s.hasWaited; isOngoing {
		s.hasWaited = true
		return http.StatusTooEarly
	}
	s.isApplied = true
	return http.StatusOK
}

func (t *transaction) compensate(i int) (status int) {
	if i+1 < stepCount && !t.isConcurrent && t.state[i+1].isInEffect() {
		t.violate("step %d was compensated before step %d", i+1, i+2)
	}
	t.state[i].isCompensated = true
	return http.StatusOK
}

// checkBack prevents the sender's local transaction, unless that has committed.
func (t *transaction) checkBack() (status int) {
	if t.local = cmp.Or(t.local, history.Aborted); t.local == history.Aborted {
		return http.StatusConflict
	}
	return http.StatusOK
}
