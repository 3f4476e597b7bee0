package branch_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// movingKit has the replicated branch "moving", and is the home of the gid g.
type movingKit struct {
	*kit
	t *testing.T
}

func newMovingKit(t *testing.T, movable branch.Movable) movingKit {
	k := movingKit{openKit(t, branch.Options{}), t}
	t.Cleanup(k.p.Close)
	branch.HandleTCC(k.p, "moving", branch.TCC[payload]{Try: k.act, Confirm: k.act, Cancel: k.act, Apply: k.act})
	k.p.Move(movable)
	k.setHome(101, true)
	return k
}

func (k movingKit) ok(method, path, body string) string {
	k.t.Helper()
	status, text := k.region(method, path, body)
	if status != http.StatusOK {
		k.t.Fatalf("%s: %d %s", path, status, text)
	}
	return text
}

func (k movingKit) setHome(epoch int, isHere bool) {
	k.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":%d,"here":%t}]`, barrier.SlotOf("g"), epoch, isHere))
}

func (k movingKit) want(want error, name, op string, epoch int64) {
	k.t.Helper()
	at := barrier.Fence{Slot: barrier.SlotOf("g"), Epoch: epoch}
	call := &barrier.Call{TransType: "tcc", Gid: "g", BranchID: "01", Op: op, Fence: at, Account: at}
	if err := k.p.Call(k.t.Context(), "/"+name+"/"+op, call, []byte("{}")); !errors.Is(err, want) {
		k.t.Errorf("%s at epoch %d: got %v, want %v", op, epoch, err, want)
	}
}

func routeOfSlot(route string, epoch int) string {
	return fmt.Sprintf("/lockstep/%s?slot=%d&epoch=%d", route, barrier.SlotOf("g"), epoch)
}

func TestADroppedTryIsRefusedWithoutAHolder(t *testing.T) {
	k := newMovingKit(t, bare{})
	k.want(nil, "moving", "try", 101)
	k.setHome(202, false)
	k.want(barrier.ErrRefused, "moving", "hold", 301)
	k.ok("POST", routeOfSlot("adopt", 301)+"&forced=true&at_risk=allow", "")
	k.want(barrier.ErrRefused, "moving", "try", 301)
	k.want(nil, "moving", "apply", 301)
	k.want(nil, "moving", "try", 301)
}

func TestATryThatAHandoverHasReturnedCanBeRepeated(t *testing.T) {
	k := newMovingKit(t, bare{})
	k.want(nil, "moving", "try", 101)
	k.ok("POST", "/lockstep/release", fmt.Sprintf(`[{"slot":%d,"epoch":200}]`, barrier.SlotOf("g")))
	k.ok("POST", routeOfSlot("adopt", 201), k.ok("GET", routeOfSlot("released", 200), ""))
	k.want(nil, "moving", "try", 201)
}

// emptyHolder has no holds.
type emptyHolder struct{ bare }

func (emptyHolder) Held(context.Context, *sql.DB, []barrier.BranchKey) (map[barrier.BranchKey]branch.Held, error) {
	return map[barrier.BranchKey]branch.Held{}, nil
}

func TestOnlyATryThatTheHolderTracksRunsAgain(t *testing.T) {
	for name, want := range map[string]int{"moving": 2, "test/kit": 1} {
		k := newMovingKit(t, emptyHolder{})
		k.want(nil, name, "try", 101)
		k.setHome(202, false)
		k.ok("POST", routeOfSlot("adopt", 301)+"&forced=true&at_risk=allow", "")
		k.want(nil, name, "try", 301)
		var runs int
		if err := k.db.QueryRowContext(t.Context(), "SELECT count(*) FROM effect").Scan(&runs); err != nil || runs != want {
			t.Errorf("the try of %s ran %d times; error: %v", name, runs, err)
		}
	}
}

// scriptedHolder answers each read of its holds with the next of its steps, and repeats the last one.
type scriptedHolder struct {
	bare
	steps []func() (isHeld bool)
}

func (h *scriptedHolder) Held(_ context.Context, _ *sql.DB, keys []barrier.BranchKey) (map[barrier.BranchKey]branch.Held, error) {
	step := h.steps[0]
	if len(h.steps) > 1 {
		h.steps = h.steps[1:]
	}
	if step() {
		return map[barrier.BranchKey]branch.Held{keys[0]: {Debit: true}}, nil
	}
	return map[barrier.BranchKey]branch.Held{}, nil
}

func (k movingKit) handOut(epoch int) {
	k.ok("POST", "/lockstep/release", fmt.Sprintf(`[{"slot":%d,"epoch":%d}]`, barrier.SlotOf("g"), epoch))
}

func (k movingKit) takeBack(releasedAt int) {
	k.ok("POST", routeOfSlot("adopt", releasedAt+1), k.ok("GET", routeOfSlot("released", releasedAt), ""))
}

func (k movingKit) verdict() protocol.Verdict {
	k.t.Helper()
	query := fmt.Sprintf(`{"gid":"g","branches":[{"id":"01","path":"/moving/confirm","slot":%d}]}`, barrier.SlotOf("g"))
	var answer protocol.CommitAnswer
	if err := json.Unmarshal([]byte(k.ok("POST", protocol.Confirmable, query)), &answer); err != nil {
		k.t.Fatal(err)
	}
	return answer.Branches[0].Verdict
}

func TestAHoldThatMovesDuringACommitCheckIsNotMissing(t *testing.T) {
	var k movingKit
	returnsAfterTheRead := func() bool { k.takeBack(200); return false }
	leavesAndReturns := func() bool { k.handOut(300); k.takeBack(300); return false }
	held, missing := func() bool { return true }, func() bool { return false }
	for _, c := range []struct {
		name  string
		steps []func() bool
		want  protocol.Verdict
	}{
		{"it returns", []func() bool{returnsAfterTheRead, held}, protocol.HoldMatches},
		{"it returns twice", []func() bool{returnsAfterTheRead, leavesAndReturns, held}, protocol.HoldUnknown},
		{"the slot returns without it", []func() bool{returnsAfterTheRead, missing}, protocol.HoldMissing},
	} {
		k = newMovingKit(t, &scriptedHolder{steps: c.steps})
		k.want(nil, "moving", "try", 101)
		k.handOut(200)
		if got := k.verdict(); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
