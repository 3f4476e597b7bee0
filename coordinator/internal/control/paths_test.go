package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
)

func TestWhatTheFailingCallsHaveInCommonIsNamed(t *testing.T) {
	call := func(participant, home string) paths.Path {
		return paths.Path{Key: paths.Key{Kind: paths.Calls, Entry: "east", Home: home, Participant: participant}}
	}
	clients := paths.Path{Key: paths.Key{Kind: paths.Clients, Participant: "shop"}}
	for _, c := range []struct {
		failing []paths.Path
		want    string
	}{
		{[]paths.Path{clients}, ""},
		{[]paths.Path{call("pay", "west"), clients}, " Every failing call goes to participant pay in west. Check that it is registered and running, and read its log and the coordinator's."},
		{[]paths.Path{call("pay", "west"), call("pay", "east")}, " Every failing call goes to participant pay. Check that it is registered and running, and read its log and the coordinator's."},
		{[]paths.Path{call("pay", "west"), call("stock", "west")}, ""},
	} {
		if got := commonCallee(c.failing); got != c.want {
			t.Errorf("%v: %q, want %q", c.failing, got, c.want)
		}
	}
}

func TestAPathWhoseFailuresHaveStoppedSaysWhenItClears(t *testing.T) {
	for age, clears := range map[int64]bool{100: false, 5000: false, 9000: true} {
		path := paths.Path{Key: paths.Key{Kind: paths.Clients}, Failed: 100, FirstFailureMillis: 20_000, LastFailureMillis: age}
		var list issueList
		list.addPaths([]Region{{Status: &adminclient.RegionStatus{Paths: []paths.Path{path}}}})
		if got := list[rankPaths]; len(got) != 1 || strings.Contains(got[0].Effect, fmt.Sprint(age/1000, "s ago. Without another, this clears automatically within 30s")) != clears {
			t.Errorf("%d ms after the last failure: %+v", age, got)
		}
	}
}

func TestRequestsThatWaitForARecoveryAreAnIssueOfTheRecovery(t *testing.T) {
	var list issueList
	list.addPaths([]Region{{Status: &adminclient.RegionStatus{Paths: []paths.Path{{Key: paths.Key{Kind: paths.Clients}, Succeeded: 1, Waiting: 9}}}}})
	if got := list[rankRecovery]; len(list[rankPaths]) > 0 || len(got) != 1 || !got[0].Critical || !strings.Contains(got[0].Summary, "9 of 10 in the last 30s must wait") {
		t.Errorf("the issues are %+v", got)
	}
}
