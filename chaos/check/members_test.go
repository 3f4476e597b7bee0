package check

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/tap"
)

func TestMembersAreJudgedFromStoredEvidence(t *testing.T) {
	states := func(record string) States {
		state, err := parseRecord(record)
		if err != nil {
			t.Fatal(err)
		}
		return States{"a": state}
	}
	east := states(`{"posted":"7","pending":"0","current":"{\"Limit\":{\"value\":1}}"}`)
	west := func(posted, value int) Comparison {
		return Comparison{east, states(fmt.Sprintf("2 %d 0 1 0 0 1 false\n{}\n\n{\"Limit\":{\"value\":%d}}", posted, value))}
	}
	for name, tc := range map[string]struct {
		member  Member
		part    bool
		id      string
		verdict Verdict
		text    string
	}{
		"equal":                 {Member{Regions: west(7, 1)}, false, RegionsID, Passed, ""},
		"nothing read":          {Member{}, false, RegionsID, Inconclusive, ""},
		"pinned":                {Member{Pinned: true}, false, RegionsID, Skipped, ""},
		"diverged, interrupted": {Member{Regions: west(7, 2)}, true, RegionsID, Failed, "account a, field Limit.value: 1 in east, 2 in west"},
		"lagging, interrupted":  {Member{Regions: west(8, 2)}, true, RegionsID, Passed, ""},
		"lagging at the end":    {Member{Regions: west(8, 1)}, false, RegionsID, Failed, "did not converge"},
		"missing":               {Member{Regions: Comparison{nil, east}}, false, RegionsID, Failed, "missing in east"},
		"reordered":             {Member{Reordered: west(7, 2)}, false, RegionsID, Failed, "does not commute"},
		"unused branch":         {Member{Regions: west(7, 1), Extras: []string{"limit"}}, false, RegionsID, Inconclusive, "no such route"},
		"held":                  {Member{Regions: west(7, 1), Held: "Limit.value"}, false, "I7", Failed, "1 in east, want 0"},
		"incomplete cancel":     {Member{Cancelled: west(7, 2)}, false, "I7", Failed, "1 before a try, 2 after its cancel"},
	} {
		dir := t.TempDir()
		e := &Evidence{Foreign: true, Part: tc.part, Members: []Member{tc.member}, Calls: []tap.Call{{Branch: "limit", Op: "try", Status: 404, Answer: "no such route"}}}
		if err := e.Save(dir); err != nil {
			t.Fatal(err)
		}
		e, err := Load(dir)
		if err != nil {
			t.Fatal(err)
		}
		if r := find(t, All(e, nil), tc.id); r.Verdict() != tc.verdict || !strings.Contains(fmt.Sprint(r), tc.text) {
			t.Errorf("%s: got %+v, want %s with %q", name, r, tc.verdict, tc.text)
		}
	}
}
