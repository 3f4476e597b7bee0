package participanttest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/statediff"
)

var (
	// errBrokenCancel is a failed check, although it prevents all others.
	errBrokenCancel = errors.New("the other checks need a working cancel")
	// errMovesNothing makes a check NotChecked. It is normal for a branch that changes a setting.
	errMovesNothing = errors.New("a try and its confirm move no balance that the state URL shows")
)

// probe makes the first try and cancels it.
func (r *run) probe(gid string) error {
	a := r.do(gid, try)
	if a.status == http.StatusInternalServerError && strings.Contains(a.text, "Cancel does not undo Try") {
		return errors.Join(fmt.Errorf("the try is answered %d %.800s", a.status, a.text), errBrokenCancel)
	}
	if a.status != http.StatusOK {
		return fmt.Errorf("the first try is answered %s: nothing can be checked", a)
	}
	switch a = r.do(gid, cancel); a.status {
	case http.StatusOK:
		return nil
	case http.StatusConflict, http.StatusInternalServerError:
		return errors.Join(fmt.Errorf("the cancel is answered %s", a), errBrokenCancel)
	}
	return fmt.Errorf("cancel of %s is answered %s, want 200", gid, a)
}

// rehearsal is the result of a branch's functions for fixed arguments.
type rehearsal struct{ Account, State string }

// rehearse returns no state if the participant does not offer rehearsals.
func (r *run) rehearse(gid string) (result rehearsal, err error) {
	request, err := json.Marshal(map[string]barrier.BranchKey{"rehearse": {Gid: gid, Branch: "01"}})
	if err != nil {
		return result, err
	}
	status, body, err := r.region(http.MethodPost, "/lockstep/check", request)
	if err != nil || status/100 == 4 {
		return result, err
	}
	if status != http.StatusOK {
		return result, fmt.Errorf("the rehearsal is answered %d %.200s", status, body)
	}
	err = json.Unmarshal(body, &result)
	return result, err
}

// beginPurityCheck rehearses a branch of replicated accounts. finish does so again, at least a second later, and reports the result.
func (r *run) beginPurityCheck(gid string) (finish func()) {
	if r.target.RegionURL == "" || !r.probes().History {
		return func() {}
	}
	first, firstErr := r.rehearse(gid)
	if firstErr == nil && first.State == "" {
		return func() {}
	}
	later := time.After(time.Second)
	return func() {
		<-later
		f := Finding{Check: "Try and Confirm depend only on their arguments", Verdict: Pass}
		second, err := r.rehearse(gid)
		if err == nil && second.State == "" {
			err = errors.New("the participant refused the second rehearsal")
		}
		if err := errors.Join(firstErr, err); err != nil {
			f.Verdict = NotChecked
			f.Why = err.Error()
		} else if first != second {
			f.Verdict = Fail
			f.Why = fmt.Sprintf("account %q, %s\nRegions will diverge. Pass times and random values in the payload.", first.Account,
				statediff.Describe(first.State, "at first", second.State, "later for the same state and payload"))
		}
		r.report.Findings = append(r.report.Findings, f)
	}
}
