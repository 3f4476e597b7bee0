package ending

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestADisplacedCommitIsCompensatedOnlyAfterItsRecordIsGivenUp(t *testing.T) {
	for _, c := range []struct {
		isAltered bool
		lost      slot.Epoch
		want      bool
	}{{true, 0, true}, {true, 1, false}, {false, 0, false}} {
		var owners slot.Map
		owners[slot.Of("g")].Lost = c.lost
		stored := map[txn.Gid]txn.State{"g": {Mode: txn.ModeTCC, Phase: txn.PhaseAborted}}
		ender := Ender{
			Engine: func(_ context.Context, req engine.Request) (engine.Reply, error) {
				return engine.Reply{State: stored[req.Gid]}, nil
			},
			Deployment:      &posting.Deployment{Owners: &owners},
			CheckURL:        func(string) error { return nil },
			RequireUpgraded: func(context.Context, bool) error { return nil },
			IsAlteredRepeat: func(context.Context, *txn.State) (bool, error) { return c.isAltered, nil },
		}
		result, err := ender.End(t.Context(), "g", Request{Action: Void, Compensation: []Branch{{ID: "refund"}}, DryRun: true})
		if (err == nil) != c.want || (len(result.Steps) == 1) != c.want {
			t.Errorf("%+v: %v; error: %v", c, result.Steps, err)
		}
	}
}

func TestDiscardingAMessageVoidsNoOtherCall(t *testing.T) {
	rejected := txn.Branch{ID: "hook", Confirm: "http://hook", Message: true, Two: txn.OpState{Rejections: txn.MessageRejectionsMax}}
	state := txn.State{Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, Branches: []txn.Branch{rejected, {ID: "credit", Confirm: "http://bank"}}}
	r := run{Request: Request{Action: Void, Unverified: true}, state: state}
	if chosen, err := r.choose(); err == nil {
		t.Errorf("without --branch, it voids the branches %v", chosen)
	}
	r.Branches = []string{"hook"}
	if chosen, err := r.choose(); err != nil || len(chosen) != 1 || chosen[0] != 0 {
		t.Errorf("with --branch, it voids the branches %v: %v", chosen, err)
	}
}

func TestNoVoidIsStoredInACommitThatWouldStayOpen(t *testing.T) {
	f := newFixture(t)
	f.begin(txn.Execute{Spec: txn.Spec{Mode: txn.ModeTCC, Branches: []txn.Branch{{ID: "credit", Confirm: "typo"}, {ID: "hook", Confirm: "typo", Message: true}}}})
	f.end(Request{Action: Void, Unverified: true, NoCompensation: true, Branches: []string{"credit"}}, false, txn.PhaseCommitting, `branch "hook" is pending too`)
	f.state.Branches[1].Two.Fails = 0 // A deferred call, such as one behind an open breaker, has not failed.
	f.end(Request{Action: Void, Unverified: true, NoCompensation: true, Branches: []string{"credit"}}, false, txn.PhaseCommitting, `branch "hook" is pending too`)
	if f.state.IsVoid(0) {
		t.Fatal("the credit is void, but a failover would post it")
	}
	f.end(Request{Action: Void, Unverified: true, NoCompensation: true, Branches: []string{"credit", "hook"}}, true, txn.PhaseCommitted, `branch "hook" is void`)
}

// withTwoFailingConfirms returns a commit, and its first compensation, which is not stored yet.
func withTwoFailingConfirms(t *testing.T) (f, refund *fixture) {
	f, refund = newFixture(t), newFixture(t)
	refund.state.Gid = compensationGid("g", 1)
	original := f.Engine
	f.Engine = func(ctx context.Context, req engine.Request) (engine.Reply, error) {
		if req.Gid != refund.state.Gid {
			return original(ctx, req)
		}
		var err error
		if req.Event != nil {
			err = refund.step(req.Event)
		}
		return engine.Reply{State: refund.state}, err
	}
	f.Client = f.Engine
	f.begin(txn.Execute{Spec: txn.Spec{Mode: txn.ModeTCC, Branches: []txn.Branch{{ID: "debit", Confirm: "typo"}, {ID: "credit", Confirm: "typo"}}}})
	return f, refund
}

// refundFile has no payload, which a participant without plans accepts.
var refundFile = []Branch{{ID: "refund", Confirm: "refund"}}

// planRefund begins a command that voids some branches, and returns its next step, which stores the compensation.
func (f *fixture) planRefund(void ...int) (store func() error) {
	command := run{Ender: &f.Ender, Request: Request{Compensation: refundFile}, state: f.state}
	planned, err := command.findCompensation(f.t.Context(), void)
	if err != nil {
		f.t.Fatal(err)
	}
	return func() error { return command.reserveCompensation(f.t.Context(), planned) }
}

// An interrupted command has stored the refund of a lost credit. The debit is then voided too, so nobody is owed anything.
func TestACompensationForOtherVoidBranchesIsWithdrawn(t *testing.T) {
	for _, isLabelled := range []bool{true, false} {
		f, refund := withTwoFailingConfirms(t)
		if err := f.planRefund(1)(); err != nil {
			t.Fatal(err)
		}
		if !isLabelled {
			delete(refund.state.Labels, voidLabel)
		}

		f.end(Request{Action: Void, Unverified: true, DryRun: true}, true, txn.PhaseCommitting, "would abort the compensation")
		f.end(Request{Action: Void, Unverified: true}, true, txn.PhaseCommitted, "aborted the compensation")
		if refund.state.Phase != txn.PhaseAborted {
			t.Errorf("the refund is %s", refund.state.Phase)
		}
	}
}

func TestConcurrentVoidsOfOtherBranchesShareNoCompensation(t *testing.T) {
	f, refund := withTwoFailingConfirms(t)
	first, second := f.planRefund(0, 1), f.planRefund(1)
	if err := first(); err != nil {
		t.Fatal(err)
	}
	refund.state.Stopped = false // The second command stores its own before the first has stopped it.
	if err := second(); !strings.Contains(fmt.Sprint(err), "another command") {
		t.Errorf("got %v", err)
	}
}

func TestConcurrentVoidsWithOtherFilesShareNoCompensation(t *testing.T) {
	f, refund := withTwoFailingConfirms(t)
	command := run{Ender: &f.Ender, Request: Request{Compensation: []Branch{{ID: "fee", Confirm: "fee", Payload: []byte("{}")}}}, state: f.state}
	planned, err := command.findCompensation(t.Context(), []int{1})
	if err := errors.Join(err, f.planRefund(1)()); err != nil {
		t.Fatal(err)
	}
	refund.state.Stopped = false
	if err := command.reserveCompensation(t.Context(), planned); !strings.Contains(fmt.Sprint(err), "another command") {
		t.Errorf("got %v", err)
	}
}

// An older release has stored the refund of a lost credit, and has kept it when the debit was voided too.
func TestAnOlderReleasesCompensationIsNotCommittedUnchecked(t *testing.T) {
	f, refund := withTwoFailingConfirms(t)
	if err := f.planRefund(1)(); err != nil {
		t.Fatal(err)
	}
	stored := refund.state
	f.end(Request{Action: Void, Unverified: true}, true, txn.PhaseCommitted, "is void")
	refund.state = stored
	delete(refund.state.Labels, voidLabel)

	f.end(Request{Action: Void, Unverified: true}, false, txn.PhaseCommitted, "an older release has stored")
	f.end(Request{Action: Void, Unverified: true, NoCompensation: true}, true, txn.PhaseCommitted, "aborted the compensation")
}

func TestAFailingCommandWithdrawsNoCompensation(t *testing.T) {
	for name, c := range map[string]struct {
		request     Request
		isViewStale bool
	}{
		"a mistyped file":  {request: Request{Compensation: []Branch{{Confirm: "refund"}}}},
		"an outdated view": {isViewStale: true},
	} {
		t.Run(name, func(t *testing.T) {
			f, refund := withTwoFailingConfirms(t)
			command := run{Ender: &f.Ender, Request: c.request, state: f.state}
			if c.isViewStale {
				f.state.Branches = slices.Clone(f.state.Branches)
				f.state.Branches[0].Two.Status = txn.OpDone
			}
			if err := f.planRefund(1)(); err != nil {
				t.Fatal(err)
			}
			if _, err := command.findCompensation(t.Context(), []int{0, 1}); err == nil || refund.state.Phase != txn.PhasePrepared {
				t.Errorf("got %v, and the refund is %s", err, refund.state.Phase)
			}
		})
	}
}

func TestAReplacedCompensationIsListedAlthoughTheCommandFails(t *testing.T) {
	f, refund := withTwoFailingConfirms(t)
	f.end(Request{Action: Void, Unverified: true}, true, txn.PhaseCommitted, "is void")
	f.AwaitReplicated = func(context.Context, txn.Gid) error { return errors.New("west does not answer") }
	f.end(Request{Action: Void, Unverified: true, Compensation: refundFile}, false, txn.PhaseCommitted, "repeat the command")
	if refund.state.Phase != txn.PhasePrepared || !refund.state.Stopped {
		t.Errorf("the refund is %s, stopped: %t", refund.state.Phase, refund.state.Stopped)
	}
}

func TestARefusedReplacementSaysThatTheEarlierCompensationIsWithdrawn(t *testing.T) {
	f, _ := withTwoFailingConfirms(t)
	if err := f.planRefund(1)(); err != nil {
		t.Fatal(err)
	}
	f.Client = func(context.Context, engine.Request) (engine.Reply, error) {
		return engine.Reply{}, errors.New("its URL is wrong")
	}
	_, err := f.End(t.Context(), "g", Request{Action: Void, Unverified: true, Compensation: refundFile})
	if !strings.Contains(fmt.Sprint(err), "the earlier compensation is withdrawn") {
		t.Errorf("got %v", err)
	}
}
