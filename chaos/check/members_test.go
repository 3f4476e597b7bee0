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
		member  Participant
		part    bool
		id      string
		verdict Verdict
		text    string
	}{
		"equal":                 {Participant{Regions: west(7, 1)}, false, RegionsID, Passed, ""},
		"nothing read":          {Participant{}, false, RegionsID, Inconclusive, ""},
		"pinned":                {Participant{Pinned: true}, false, RegionsID, Skipped, ""},
		"diverged, interrupted": {Participant{Regions: west(7, 2)}, true, RegionsID, Failed, "account a, field Limit.value: 1 in east, 2 in west"},
		"lagging, interrupted":  {Participant{Regions: west(8, 2)}, true, RegionsID, Passed, ""},
		"lagging at the end":    {Participant{Regions: west(8, 1)}, false, RegionsID, Failed, "did not converge"},
		"missing":               {Participant{Regions: Comparison{nil, east}}, false, RegionsID, Failed, "missing in east"},
		"reordered":             {Participant{Reordered: west(7, 2)}, false, RegionsID, Failed, "does not commute"},
		"unused branch":         {Participant{Regions: west(7, 1), Extras: []string{"limit"}}, false, RegionsID, Inconclusive, "no such route"},
		"held":                  {Participant{Regions: west(7, 1), Held: "Limit.value"}, false, "I7", Failed, "1 in east, want 0"},
		"incomplete cancel":     {Participant{Cancelled: west(7, 2)}, false, "I7", Failed, "1 before a try, 2 after its cancel"},
	} {
		dir := t.TempDir()
		e := &Evidence{Foreign: true, Part: tc.part, Members: []Participant{tc.member}, Calls: []tap.Call{{Branch: "limit", Op: "try", Status: 404, Answer: "no such route"}}}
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

func TestAHoldIsFoundWithoutAHeldColumn(t *testing.T) {
	var r Result
	states := States{"7": {Postings: "5/9"}, "8": {Postings: "5/0"}}
	bound(look(&Evidence{Members: []Participant{{Regions: Comparison{states}}}}), &r)
	if r.Count != 1 {
		t.Errorf("the violations are %q", r.Violations)
	}
}
