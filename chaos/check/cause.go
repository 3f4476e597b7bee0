package check

import (
	"cmp"
	"slices"
	"strings"
)

// cause is what a checker's violation usually means in a topology's own participant.
type cause struct{ id, text string }

// causes has the more specific ones first, because one fault often fails several checkers.
var causes = []cause{
	{RegionsID, "the regions compute different states: a change assigns instead of adding, a branch reads the clock, or a plan differs between regions"},
	{"I7", "a cancel does not undo all of its try"},
	{"I2", "a try does not check or does not reserve what its confirm takes"},
	{"I5", "a try is accepted after its cancel, so the branch does not run behind a barrier"},
	{"I11", "the participant does not check epochs"},
	{"I1", "a confirm was lost, ran twice or moved another amount"},
	{RequestsID, "a branch of the request fails its confirm or its cancel"},
	{InvariantsID, "a branch of the request makes a wrong change, or its cancel does not undo its try"},
}

func causeIndex(id string) int {
	if i := slices.IndexFunc(causes, func(c cause) bool { return c.id == id }); i >= 0 {
		return i
	}
	return len(causes)
}

// explain sets the likely cause of a failed checker.
func (r *Result) explain() {
	if i := causeIndex(r.ID); r.Count > 0 && i < len(causes) {
		r.Cause = causes[i].text
	}
}

// suspectExtras adds the extra branches to the cause of a wrong balance or hold, because the suite assumes that they change neither.
func (r *Result) suspectExtras(members []Participant) {
	var extras []string
	for _, m := range members {
		isViolated := slices.ContainsFunc(r.Violations, func(v string) bool { return strings.HasPrefix(v, m.Name+": ") })
		if isViolated && !m.NoBalance {
			extras = append(extras, m.Extras...)
		}
	}
	if isAboutFunds := r.ID == "I1" || r.ID == "I7"; isAboutFunds && len(extras) > 0 {
		r.Cause += "; or an extra branch (" + strings.Join(extras, ", ") + ") moves funds, and must be listed under requests instead of branches"
	}
}

// ByCause returns results with the most telling violation first. It keeps the order of those without a likely cause.
func ByCause(results []Result) []Result {
	rank := func(r Result) int {
		if r.Cause == "" {
			return len(causes)
		}
		return causeIndex(r.ID)
	}
	return slices.SortedStableFunc(slices.Values(results), func(a, b Result) int { return cmp.Compare(rank(a), rank(b)) })
}
