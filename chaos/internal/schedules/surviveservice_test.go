package schedules

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
)

func TestARunIsJudgedInconclusiveOrExcepted(t *testing.T) {
	served := oracle.Verdict{Judged: 2, UnderFault: 1}
	unserved := oracle.Verdict{Judged: 2, UnderFault: 1, Violations: []string{"late"}}
	for name, c := range map[string]struct {
		verdict           oracle.Verdict
		starvation, want  string
		fails, isUnproven bool
	}{
		"served":               {verdict: served, want: Judged},
		"unserved":             {verdict: unserved, want: Judged, fails: true},
		"served and starved":   {verdict: served, starvation: "starved", want: Inconclusive},
		"unserved and starved": {verdict: unserved, starvation: "starved", want: Inconclusive, isUnproven: true},
		"only without a fault": {verdict: oracle.Verdict{Judged: 1}, want: Inconclusive},
		"a listed exception":   {verdict: oracle.Verdict{Excepted: map[oracle.Exception]int{oracle.MidTakeover: 1}}, want: Excepted},
	} {
		var o Outcome
		if got := o.addVerdict(c.verdict, nil, c.starvation); got != c.want || (len(o.Checks) > 0) != c.fails || (o.Unproven != "") != c.isUnproven {
			t.Errorf("%s: got %s with %+v", name, got, o)
		}
	}
}

func TestStarvationIsOneLongPauseOrConstantLateness(t *testing.T) {
	for name, c := range map[string]struct {
		usual, once time.Duration
		want        bool
	}{
		"a busy machine":    {10 * time.Millisecond, time.Second, false},
		"one long pause":    {0, 2 * time.Second, true},
		"constant lateness": {30 * time.Millisecond, 0, true},
	} {
		var w wakeUps
		for range 1000 {
			w.add(wakeEvery + c.usual)
		}
		w.add(wakeEvery + c.once)
		if got := w.starvation(); (got != "") != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestOnlyALateRequestThatWaitedOnASaturatedMachineIsLeftOut(t *testing.T) {
	var cpu cpuHistory
	var sample cpuSample
	for second := range 100 {
		if isSaturated := second > 40 && second <= 80; !isSaturated {
			sample.idle += 60
		}
		sample.at, sample.total = time.Duration(second)*time.Second, sample.total+200
		cpu = append(cpu, sample)
	}
	const second = time.Second
	for name, c := range map[string]struct {
		sent, answered time.Duration
		stays          bool
	}{
		"late while saturated":      {45 * second, 60 * second, false},
		"timely while saturated":    {45 * second, 50 * second, true},
		"late with idle CPU":        {10 * second, 25 * second, true},
		"late since before":         {30 * second, 60 * second, true},
		"never answered":            {45 * second, oracle.Forever, true},
		"answered after the sample": {45 * second, 120 * second, true},
	} {
		if stays := len(cpu.withoutStarved([]oracle.Request{{Sent: c.sent, Answered: c.answered}})) == 1; stays != c.stays {
			t.Errorf("%s: it stays: %t", name, stays)
		}
	}
}

// A timeline that the oracle excuses, or that ends too early, would pass whatever the product does.
func TestTheOracleJudgesTheEndOfEachNamedTimeline(t *testing.T) {
	const warmUp = 10 * time.Second
	for _, name := range drawnTimelines {
		s := oracle.Schedule{Regions: regionNames[:2], Budget: defaultBudget, Rejoin: rejoinBound, Slack: slack}
		events := Fault{Outage: name, Region: "east", To: "west"}.events()
		for _, e := range events {
			if e.Protected { // The earlier events have ended long before.
				s.Faults = nil
			}
			for _, f := range describe(e.Kind, e.Region, e.To) {
				f.From, f.Until = warmUp+time.Duration(e.At)*time.Second, oracle.Forever
				if e.For > 0 {
					f.Until = f.From + time.Duration(e.For)*time.Second
				}
				s.Faults = append(s.Faults, f)
			}
		}
		changes := changesOf(events)
		end := warmUp + time.Duration(changes[len(changes)-1].at)*time.Second + judgedAfter
		demands := s.Demands(end)
		const twentyOfEachRoute = 20 * time.Second
		if last := demands[len(demands)-1]; last.Until != end || last.Exception != "" || end-last.From < twentyOfEachRoute+timelyLimit {
			t.Errorf("%s ends at %v, and its demands are %+v", name, end, demands)
		}
	}
}
