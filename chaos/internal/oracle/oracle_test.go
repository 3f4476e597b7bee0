package oracle

import (
	"go/build"
	"reflect"
	"strings"
	"testing"
	"time"
)

const s = time.Second

func schedule(faults ...Fault) Schedule {
	return Schedule{Regions: []string{"east", "west"}, Faults: faults, Budget: 300 * s, Rejoin: 60 * s}
}

func TestTheOracleImportsNothingOfTheProduct(t *testing.T) {
	pkg, err := build.ImportDir(".", 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range pkg.Imports {
		if strings.Contains(path, ".") {
			t.Errorf("it imports %s", path)
		}
	}
}

func TestDemands(t *testing.T) {
	fault := func(kind Kind, region string, from, until time.Duration) Fault {
		return Fault{Kind: kind, Region: region, From: from * s, Until: until * s}
	}
	demand := func(from, until time.Duration) Demand { return Demand{From: from * s, Until: until * s} }
	for name, c := range map[string]struct {
		faults []Fault
		want   []Demand
	}{
		"a kill":          {[]Fault{fault(Down, "east", 10, 100)}, []Demand{demand(16, 100), demand(120, 1000)}},
		"an unused part":  {[]Fault{fault(Harmless, "east", 10, 1000)}, []Demand{demand(10, 1000)}},
		"no majority":     {[]Fault{fault(NoMajority, "", 10, 100)}, []Demand{demand(120, 1000)}},
		"a rare failure":  {[]Fault{{Kind: Broken, Region: "east", From: 10 * s, Until: Forever, Share: 0.15}}, []Demand{demand(70, 1000)}},
		"both are broken": {[]Fault{fault(Broken, "east", 10, 1000), fault(Down, "west", 100, 1000)}, []Demand{demand(22, 100)}},
		"the survivor fails, and the other returns": {[]Fault{fault(Down, "east", 10, 100), fault(Broken, "west", 50, 1000)},
			[]Demand{demand(16, 50), demand(120, 1000)}},
		"it returns after the budget": {[]Fault{fault(Down, "east", 10, 400), fault(Broken, "west", 50, 1000)}, []Demand{demand(16, 50)}},
		"it returns without disks":    {[]Fault{fault(LostDisks, "east", 10, 100), fault(Down, "west", 110, 1000)}, []Demand{demand(16, 100)}},
		"it has had time to rejoin": {[]Fault{fault(LostDisks, "east", 10, 100), fault(Down, "west", 200, 1000)},
			[]Demand{demand(16, 100), demand(120, 200), demand(206, 1000)}},
		"the survivor fails during the rejoin": {[]Fault{fault(Down, "east", 10, 100), fault(Down, "west", 103, 1000)},
			[]Demand{demand(16, 100), demand(123, 1000)}},
		"an operator fails a dead region over": {[]Fault{fault(Down, "east", 10, 1000), fault(Moved, "east", 11, 1000)}, []Demand{demand(31, 1000)}},
		"an unused part excuses nothing": {[]Fault{fault(Harmless, "east", 10, 1000), fault(LostDisks, "east", 10, 100), fault(Down, "west", 200, 1000)},
			[]Demand{demand(16, 100), demand(120, 200), demand(206, 1000)}},
		"the survivor fails at once": {[]Fault{fault(Down, "east", 10, 100), fault(Down, "west", 14, 1000)},
			[]Demand{{From: 120 * s, Until: 1000 * s, Exception: MidTakeover}}},
	} {
		want := append([]Demand{demand(0, 10)}, c.want...)
		if got := schedule(c.faults...).Demands(1000 * s); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestJudge(t *testing.T) {
	killed := schedule(Fault{Kind: Down, Region: "east", Until: Forever})
	for name, c := range map[string]struct {
		answer func(sent time.Duration) time.Duration
		want   string
	}{
		"served from the bound on": {func(sent time.Duration) time.Duration { return max(sent, 6*s) }, ""},
		"never served":             {func(time.Duration) time.Duration { return Forever }, "payment: 0 of"},
		"one in ten is late": {func(sent time.Duration) time.Duration {
			return sent + 2*s*time.Duration(max(0, 1-int(sent/s%10)))
		}, "payment: 85 of 94"},
		"an early request is not woken": {func(sent time.Duration) time.Duration {
			return sent + 30*s*time.Duration(max(0, 1-int(sent/s)))
		}, waitingRoute},
	} {
		var requests []Request
		for sent := time.Duration(0); sent < 100*s; sent += s {
			requests = append(requests, Request{"payment", sent, c.answer(sent)})
		}
		got := killed.Judge(requests, 100*s, s)
		if violations := strings.Join(got.Violations, "\n"); got.Judged != 1 || got.UnderFault != 1 || (violations == "") != (c.want == "") || !strings.Contains(violations, c.want) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
	if got := killed.Judge([]Request{{"payment", 50 * s, 50 * s}}, 100*s, s); got.Judged != 0 || got.Inconclusive != 1 {
		t.Errorf("with one request: got %+v, want no judgement", got)
	}
}

func TestResumption(t *testing.T) {
	for name, c := range map[string]struct {
		isLate func(second int) bool
		want   time.Duration
	}{
		"no request is late":      {func(int) bool { return false }, 0},
		"an outage":               {func(n int) bool { return n < 57 }, 7 * s},
		"one late request in 20":  {func(n int) bool { return n < 57 || n == 100 }, 7 * s},
		"it fails again":          {func(n int) bool { return n < 57 || n == 100 || n == 110 }, 61 * s},
		"one in ten remains late": {func(n int) bool { return n%10 == 0 }, Forever},
	} {
		var requests []Request
		for n := range 200 {
			sent, took := time.Duration(n)*s, 2*s
			if n >= 50 && c.isLate(n) {
				took = 3*s + 1
			}
			requests = append(requests, Request{"refund", sent, sent + took}, Request{"payment", sent, sent})
		}
		if got := Resumption(requests, Limits(requests, 0, 50*s), 50*s, 200*s); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestAStandingFaultChangesNoVerdict(t *testing.T) {
	outages := []Fault{{Kind: LostDisks, Region: "east", From: 50 * s, Until: 100 * s}, {Kind: Down, Region: "west", From: 200 * s, Until: Forever}}
	plain, standing := schedule(outages...), schedule(append(outages, Fault{Kind: Standing, Until: Forever})...)
	var unanswered []Request
	for n := range 300 {
		unanswered = append(unanswered, Request{"payment", time.Duration(n) * s, Forever})
	}
	if got, want := standing.Judge(unanswered, 300*s, s), plain.Judge(unanswered, 300*s, s); !reflect.DeepEqual(got, want) || len(want.Violations) == 0 {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got, want := standing.MostMoves(), plain.MostMoves(); got != want {
		t.Errorf("it allows %d moves, want %d", got, want)
	}
}
