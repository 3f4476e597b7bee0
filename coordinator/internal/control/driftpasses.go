package control

import (
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// DriftPass is the progress of the background pass over all accounts of one participant.
type DriftPass struct {
	Participant string `json:"participant"`
	// Running means that the latest pass has compared only Compared of about Total accounts.
	Running  bool `json:"running"`
	Compared int  `json:"compared"`
	Total    int  `json:"total"`
	// CoveredMillis is when the last complete pass began, in Unix milliseconds. It is 0 if there was none.
	CoveredMillis int64 `json:"covered_ms"`
	// Overdue means that a pass is expected to take longer than its period.
	ExpectedMillis int64 `json:"expected_ms"`
	PeriodMillis   int64 `json:"period_ms"`
	Overdue        bool  `json:"overdue"`
}

// driftPasses describes a checkpoint's passes, ordered by participant.
func driftPasses(passes map[string]reconcile.AccountPass, now time.Time) (out []DriftPass) {
	for _, name := range slices.Sorted(maps.Keys(passes)) {
		pass := passes[name]
		expected := pass.Expected(now).Milliseconds()
		out = append(out, DriftPass{Participant: name, Running: pass.Running(), Compared: pass.Listed, Total: pass.Total, CoveredMillis: pass.Covered,
			ExpectedMillis: expected, PeriodMillis: pass.PeriodMillis, Overdue: expected > pass.PeriodMillis})
	}
	return out
}

func (l *issueList) addOverduePasses(passes []DriftPass) {
	for _, pass := range passes {
		if pass.Overdue {
			l.add(rankDrift, "drift.md", Action{Kind: ScanDrift},
				"the drift pass over the accounts of %s takes about %v instead of %v, so the journal may drop payloads that a repair needs; raise drift-scan-share",
				pass.Participant, millis(pass.ExpectedMillis).Round(time.Second), millis(pass.PeriodMillis))
		}
	}
}

func (l *issueList) addScanBacklog(drift DriftStatus) {
	if behind := millis(drift.BehindMillis); behind > time.Hour && !drift.Paused {
		l.add(rankDrift, "drift.md", Action{Kind: ScanDrift},
			"the drift scan is %v behind, so newer transactions have not been compared; raise drift-scan-share if that grows", behind.Round(time.Minute))
	}
}
