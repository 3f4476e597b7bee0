package storecheck

import (
	"reflect"
	"strings"
	"testing"
)

type lanes = map[string]int64

func TestAPositionDropsOnlyWhatItsSuccessorImplies(t *testing.T) {
	known := Position{"db", 1, lanes{"a": 5, "b": 9}}
	for name, c := range map[string]struct{ checked, next, want Position }{
		"a commit that checked everything":      {known, Position{"db", 1, lanes{"c": 1}}, Position{"db", 1, lanes{"c": 1}}},
		"a lane that has risen since the check": {Position{"db", 1, lanes{"a": 5, "b": 8}}, Position{"db", 1, lanes{"a": 6}}, Position{"db", 1, lanes{"a": 6, "b": 9}}},
		"a late answer":                         {Position{"db", 1, lanes{"a": 2}}, Position{"db", 1, lanes{"a": 3}}, known},
		"a check of an earlier generation":      {Position{"db", 0, known.Lanes}, Position{"db", 1, nil}, known},
		"a recovery":                            {Position{}, Position{"db", 2, nil}, Position{"db", 2, nil}},
		"an answer from before a recovery":      {known, Position{"db", 0, lanes{"z": 1}}, known},
	} {
		if got := known.Replace(c.checked, c.next); !got.Equal(c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestJudge(t *testing.T) {
	want := Position{"db", 2, lanes{"a": 5}}
	for name, c := range map[string]struct {
		found Identity
		lanes lanes
		cause Cause
	}{
		"current":               {Identity{ID: "db", Generation: 2}, lanes{"a": 5}, ""},
		"ahead":                 {Identity{ID: "db", Generation: 2}, lanes{"a": 6}, ""},
		"recovered since":       {Identity{ID: "db", Generation: 3}, nil, ""},
		"empty":                 {Identity{}, nil, Empty},
		"another id":            {Identity{ID: "other", Generation: 2}, lanes{"a": 5}, Foreign},
		"one commit short":      {Identity{ID: "db", Generation: 2}, lanes{"a": 4}, Behind},
		"a copy's own lane":     {Identity{ID: "db", Generation: 2}, lanes{"b": 50}, Behind},
		"before a recovery":     {Identity{ID: "db", Generation: 1}, lanes{"a": 50}, Behind},
		"marked":                {Identity{ID: "db", Generation: 2, Mark: Behind}, lanes{"a": 5}, Behind},
		"recovering":            {Identity{ID: "db", Generation: 2, Mark: Recovering}, lanes{"a": 5}, Recovering},
		"restored in recovery":  {Identity{ID: "db", Generation: 2, Mark: Recovering}, lanes{"a": 4}, Behind},
		"a mark of later times": {Identity{ID: "db", Generation: 2, Mark: "new"}, lanes{"a": 5}, "new"},
	} {
		var got Cause
		if problem := Judge(c.found, c.lanes, want); problem != nil {
			got = problem.Cause
		}
		if got != c.cause {
			t.Errorf("%s: %q, want %q", name, got, c.cause)
		}
	}
}

func TestAClaimSurvivesItsHeader(t *testing.T) {
	claim := Claim{Position: Position{"db", 3, lanes{"a": 1, "b": 2}}, Database: 2, Challenges: []string{"x"}, Recovery: true}
	if got, err := ParseClaim(claim.String() + " %later"); err != nil || !reflect.DeepEqual(got, claim) {
		t.Errorf("%+v, %v", got, err)
	}
	for _, bad := range []string{"", "db", "db one", "db 1 a=b", "db 1 #x", "db 1 " + strings.Repeat("a=1 ", 5000)} {
		if _, err := ParseClaim(bad); err == nil || !strings.Contains(err.Error(), Header) {
			t.Errorf("%.20q: %v", bad, err)
		}
	}
}
