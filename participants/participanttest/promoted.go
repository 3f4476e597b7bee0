package participanttest

import (
	"errors"
	"fmt"
	"maps"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

// This file checks how a replica handles payments after a failover has promoted it.

// errMayBeCredit makes a check NotChecked instead of failed.
var errMayBeCredit = errors.New("the try was accepted and lowered no visible balance; this is unsafe if it debits an account. If it does not, pass --no-debit (Target.NoDebit)")

// promoted runs f with a gid whose slot has been promoted under an at-risk policy, and then lifts the policy.
func (r *run) promoted(risk barrier.Risk, f func(gid string) error) error {
	gid, n := r.raises()
	if _, err := r.regionOK(http.MethodPost, "/lockstep/homes", fmt.Appendf(nil, `[{"slot":%d,"epoch":%d,"here":false}]`, n, before)); err != nil {
		return err
	}
	if _, err := r.regionOK(http.MethodPost, fmt.Sprintf("/lockstep/adopt?slot=%d&epoch=%d&forced=true&at_risk=%s", n, after, risk), nil); err != nil {
		return err
	}
	result := f(gid)
	if _, err := r.regionOK(http.MethodPost, "/lockstep/risk", fmt.Appendf(nil, `{"slots":[{"slot":%d,"epoch":%d}]}`, n, after)); err != nil {
		return err
	}
	return result
}

// succeeds makes calls in order at the promoted replica's epoch.
func (r *run) succeeds(gid string, ops ...string) error {
	for _, op := range ops {
		if a := r.at(gid, op, after); a.status != http.StatusOK {
			return fmt.Errorf("%s at the promoted replica is answered %s", op, a)
		}
	}
	return nil
}

func (r *run) applyConfirmsTry() error {
	pay := func(end string) (map[string]int64, error) {
		return r.moved(func() error {
			return r.promoted(barrier.RiskAllow, func(gid string) error { return r.succeeds(gid, try, end) })
		})
	}
	want, err := pay(confirm)
	if err != nil {
		return err
	}
	got, err := pay(branch.OpApply)
	if err == nil && !maps.Equal(got, want) {
		err = fmt.Errorf("try and apply moved %v, but try and confirm moved %v: apply must confirm a try that ran here", got, want)
	}
	return err
}

func (r *run) blockedDebit() error {
	return r.promoted(barrier.RiskBlock, func(gid string) error {
		var a answer
		delta, err := r.moved(func() error { a = r.at(gid, try, after); return nil })
		if err := errors.Join(err, r.succeeds(gid, cancel)); err != nil {
			return err
		}
		for name, change := range delta {
			if change < 0 {
				return fmt.Errorf("the try took %d from %q: refuse debits while call.Policy().Risk is block, or pass --no-debit if this branch only credits", -change, name)
			}
		}
		switch a.status {
		case http.StatusConflict:
			return nil
		case http.StatusOK:
			return errMayBeCredit
		}
		return fmt.Errorf("the try is answered %s, want 409", a)
	})
}
