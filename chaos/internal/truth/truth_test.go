package truth

import (
	"errors"
	"testing"
	"time"
)

// phase has samples two seconds apart, unless it has a gap. The counts are those between two samples.
type phase struct {
	samples      int
	sent, failed int64
	named        bool
	gap          time.Duration
}

func TestJudge(t *testing.T) {
	healthy := phase{samples: 10, sent: 100}
	for name, c := range map[string]struct {
		phases   []phase
		violated bool
	}{
		"all fail for 30 s":            {[]phase{healthy, {samples: 16, sent: 100, failed: 100}}, true},
		"all fail for less":            {[]phase{healthy, {samples: 15, sent: 100, failed: 100}}, false},
		"a tenth fails":                {[]phase{healthy, {samples: 20, sent: 100, failed: 10}}, true},
		"less than a tenth fails":      {[]phase{{samples: 60, sent: 100, failed: 9}}, false},
		"named in time":                {[]phase{{samples: 14, sent: 10, failed: 10}, {samples: 30, sent: 10, failed: 10, named: true}}, false},
		"named, and then green again":  {[]phase{{samples: 5, sent: 10, failed: 10, named: true}, {samples: 16, sent: 10, failed: 10}}, true},
		"a fault of 24 s":              {[]phase{healthy, {samples: 12, sent: 100, failed: 100}, healthy}, false},
		"a trickle and then an outage": {[]phase{{samples: 30, sent: 100, failed: 2}, {samples: 10, sent: 100, failed: 100}}, false},
		"two short faults":             {[]phase{{samples: 10, sent: 10, failed: 10}, healthy, {samples: 10, sent: 10, failed: 10}}, false},
		"few requests":                 {[]phase{{samples: 30, sent: 1, failed: 1, gap: 8 * time.Second}}, false},
		"the load pauses":              {[]phase{{samples: 13, sent: 10, failed: 10}, {samples: 30}}, false},
		"the machine stalls": {[]phase{{samples: 5, sent: 10, failed: 10}, {samples: 1, sent: 10, failed: 10, gap: time.Minute},
			{samples: 5, sent: 10, failed: 10}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			samples, violation := []sample{{}}, error(nil)
			for _, p := range c.phases {
				for range p.samples {
					last := samples[len(samples)-1]
					samples = append(samples, sample{at: last.at + max(sampleEvery, p.gap), Counts: Counts{last.Sent + p.sent, last.Failed + p.failed}, green: !p.named})
					violation = errors.Join(violation, judge(samples))
				}
			}
			if (violation != nil) != c.violated {
				t.Errorf("violation: %v; want one: %v", violation, c.violated)
			}
		})
	}
}

func TestWhatCountsAsGreen(t *testing.T) {
	for output, green := range map[string]bool{
		`[{"state":"up","issues":[]}]`:                                true,
		`[{"state":"up","issues":[{"summary":"drift"}]}]`:             true,
		`[{"state":"up","issues":[{"summary":"x","critical":true}]}]`: false,
		`[{"state":"up"},{"state":"unreachable","issues":[]}]`:        true,
		`[{"state":"up"},{"state":"unreachable","lost":5}]`:           false,
		`[{"state":"up"},{"state":"up","lost":5}]`:                    true,
		`[]`:                          false,
		`the arbiter does not answer`: false,
	} {
		if problem := problemIn(output, nil); (problem == "") != green {
			t.Errorf("%s: problem %q, want green: %v", output, problem, green)
		}
	}
	if problemIn(`[{"state":"up"}]`, errors.New("exit status 1")) == "" {
		t.Error("a status that fails is green")
	}
}

func TestAStandingFaultNamesNoCauseOfFailures(t *testing.T) {
	const dead = `{"summary":"dead","critical":true,"part":{"name":"retired"}}`
	for issues, want := range map[string]string{dead: "", dead + `,{"summary":"link","critical":true}`: "link"} {
		if got := problemIn(`[{"state":"up","issues":[`+issues+`]}]`, nil, "retired"); got != want {
			t.Errorf("%s: got %q, want %q", issues, got, want)
		}
	}
}
