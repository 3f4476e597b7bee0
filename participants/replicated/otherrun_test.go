package replicated_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/posting"
)

func TestAReplicaTakesTheOwnersVersionOfAnAlteredRepeat(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		for _, s := range []*site{east, west} {
			bob := &exploration{site: s, user: "{" + tagOf(annSlot) + "}bob", home: s == east, stored: "posted"}
			eve := &exploration{site: s, user: "{" + tagOf(annSlot) + "}eve", home: s == east, stored: "nothing"}
			bob.prepare()
			eve.prepare()
			order, err := json.Marshal(map[string]any{"do": "plan", "gid": bob.gid("g"), "branch": "01", "path": "/spend/confirm",
				"payload": eve.record("g", 100, posting.Posted).Branch.Payload})
			must(t, err)
			for range 2 {
				status := s.request("POST", "/lockstep/mend", string(order)).Code
				isReplaced := status == http.StatusOK && bob.balance() == withoutBranch && eve.balance() == withPosting
				isRefused := status == http.StatusConflict && bob.balance() == withPosting && eve.balance() == withoutBranch
				if bob.home && !isRefused || !bob.home && !isReplaced || bob.isStopped() || eve.isStopped() {
					t.Fatalf("home=%v: the answer is %d; bob has %+v, and eve %+v", bob.home, status, bob.balance(), eve.balance())
				}
			}
		}
	})
}

func TestAReturnedCommitReplacesTheHoldOfAnAlteredRepeat(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		x := &exploration{site: east, user: "{" + tagOf(annSlot) + "}bob", home: true, stored: "nothing"}
		x.prepare()
		x.run("g", 130, "try")
		if err := x.send(x.record("g", 100, posting.Posted), posting.Resend); err != nil || x.balance() != withPosting {
			t.Errorf("the account has %+v; error: %v", x.balance(), err)
		}
	})
}

func TestAnOperatorRemovesAPostingOnlyFromAReplica(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		for s, want := range map[*site]credits{east: withPosting, west: withoutBranch} {
			x := &exploration{site: s, user: "{" + tagOf(annSlot) + "}bob", home: s == east, stored: "posted"}
			x.prepare()
			for range 2 {
				status := s.request("POST", "/lockstep/mend", fmt.Sprintf(`{"do":"remove","gid":%q,"branch":"01","account":%q}`, x.gid("g"), x.user)).Code
				if (status == http.StatusOK) == x.home || x.balance() != want || x.isStopped() {
					t.Fatalf("home=%v: the answer is %d, and the account has %+v", x.home, status, x.balance())
				}
			}
		}
	})
}

func TestACompactedReplicaNeverHasBothVersionsOfABranch(t *testing.T) {
	withHistory(t, func(t *testing.T, _, west *site) {
		x := &exploration{site: west, user: "{" + tagOf(annSlot) + "}bob", stored: "nothing"}
		x.prepare()
		west.age(450)
		must(t, west.compact(time.Minute))
		x.run("g", 100, "try", "confirm")
		order, err := json.Marshal(map[string]any{"do": "plan", "gid": x.gid("g"), "branch": "01", "payload": x.record("g", 130, posting.Posted).Branch.Payload})
		must(t, err)
		if west.ok("POST", "/lockstep/mend", string(order)); x.balance() != withPosting {
			t.Errorf("the account has %+v", x.balance())
		}
	})
}
