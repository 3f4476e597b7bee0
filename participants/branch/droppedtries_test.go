package branch_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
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
