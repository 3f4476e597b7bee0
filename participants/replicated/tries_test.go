package replicated_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

func (s *site) wantOpenTries(want ...string) {
	s.t.Helper()
	var answer struct{ Tries []branch.Try }
	must(s.t, json.Unmarshal([]byte(s.ok("POST", "/lockstep/tries", fmt.Sprintf(`{"slots":[%d]}`, barrier.SlotOf("{t}")))), &answer))
	var got []string
	for _, try := range answer.Tries {
		got = append(got, try.Gid)
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("the open tries are %q, want %q", got, want)
	}
}

func TestOpenTriesAreListedWithoutScanningTheBarrier(t *testing.T) {
	onEachDatabase(t, func(_ *testing.T, east, _ *site) {
		east.do("{t}open", 1, "try")
		east.do("{other}open", 1, "try")
		east.do("{t}old", 1, "try", "confirm")
		// Only a scan of the history would notice this.
		east.exec("DELETE FROM " + east.p.Barrier().Table() + " WHERE op = 'confirm'")
		east.wantOpenTries("{t}open")
	})
}

func TestOpenTriesIncludeHoldsThatLeftWithTheirSlot(t *testing.T) {
	for _, path := range []string{"/lockstep/release", "/lockstep/homes"} {
		onEachDatabase(t, func(_ *testing.T, east, _ *site) {
			east.do("{t}open", 1, "try")
			east.do("{t}applied", 1, "try")
			east.ok("POST", path, fmt.Sprintf(`[{"slot":%d,"epoch":200}]`, annSlot))
			east.want(1000, 0, 0)
			east.do("{t}applied", 1, "apply")
			east.wantOpenTries("{t}open")
		})
	}
}

func TestAClientsOwnHoldIsListedAsSuch(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		east.do("{t}coordinator", 1, "try")
		must(t, east.p.Call(t.Context(), "/spend/try", &barrier.Call{TransType: "tcc", Gid: "{t}client", BranchID: "01", Op: "try"}, payload(1)))
		wantMarks := func(s *site) {
			var answer struct{ Tries []branch.Try }
			must(t, json.Unmarshal([]byte(s.ok("POST", "/lockstep/tries", fmt.Sprintf(`{"slots":[%d]}`, barrier.SlotOf("{t}")))), &answer))
			if len(answer.Tries) != 2 || !answer.Tries[0].ByClient || answer.Tries[1].ByClient {
				t.Fatalf("the open tries are %+v", answer.Tries)
			}
		}
		wantMarks(east)
		west.ok("POST", slotPath("adopt", 202), east.release(200))
		wantMarks(west)
	})
}
