package control

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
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

// DriftLoop is a background check that reads old data again and again.
type DriftLoop struct {
	// Over says what it reads, such as "balances of payments".
	Over string `json:"over"`
	// CoveredMillis is when its last complete round began, in Unix milliseconds. It is 0 if there was none.
	CoveredMillis int64 `json:"covered_ms"`
	// ExpectedMillis is how long a round takes, or 0 if that is not known yet.
	ExpectedMillis int64 `json:"expected_ms"`
}

// driftLoops describes a checkpoint's loops. That over a participant's balances is its slowest region's.
func driftLoops(at *reconcile.Checkpoint, now time.Time) (loops []DriftLoop) {
	balances := map[string]DriftLoop{}
	for key, sweep := range at.Sweeps {
		name := key[strings.LastIndexByte(key, '/')+1:]
		loop := DriftLoop{"balances of " + name, sweep.Covered, sweep.Expected(time.UnixMilli(at.At)).Milliseconds()} // Only a window stores its progress.
		if other, found := balances[name]; found {
			loop.CoveredMillis = min(loop.CoveredMillis, other.CoveredMillis)
			loop.ExpectedMillis = max(loop.ExpectedMillis, other.ExpectedMillis)
		}
		balances[name] = loop
	}
	for _, name := range slices.Sorted(maps.Keys(balances)) {
		loops = append(loops, balances[name])
	}
	for _, pass := range driftPasses(at.Passes, now) {
		loops = append(loops, DriftLoop{"all accounts of " + pass.Participant, pass.CoveredMillis, pass.ExpectedMillis})
	}
	if at.Began != 0 {
		loops = append(loops, DriftLoop{"older transactions", at.Passed, at.SecondPassTime(now).Milliseconds()})
	}
	return loops
}

// verifiedAgeMax is the age from which the verified-up-to time is a problem, unless the scanner's interval is long.
const verifiedAgeMax = 2 * time.Minute

// unverified returns "" if verification is recent.
func (d *DriftStatus) unverified(now time.Time) string {
	age := now.Sub(time.UnixMilli(d.VerifiedMillis))
	what := fmt.Sprintf("transactions of the last %v are not verified", age.Round(time.Second))
	switch {
	case d.VerifiedMillis == 0:
		what = "no transaction has been verified yet"
	case age < -reconcile.FutureMargin:
		return "the verified-up-to time is in the future, so the scanner's clock or this machine's is wrong; the scanner starts again once its clock is right"
	case age <= max(verifiedAgeMax, 3*millis(d.IntervalMillis)):
		return ""
	}
	switch {
	case d.Without != "" && d.Problem != "":
		return what + ", because " + d.Without + " has not recovered; the scans of the other regions are incomplete: " + d.Problem
	case d.Without != "":
		return what + ", because " + d.Without + " has not recovered; the other regions are scanned meanwhile"
	case d.Paused:
		return what + ", because scanning is paused while slots move or recover; " +
			fmt.Sprintf("it resumes automatically %v after the last move, and then compares that period, unless --drift-scan is now off on every coordinator", min(cmp.Or(millis(d.IntervalMillis), longestCalm), longestCalm))
	case d.Problem != "":
		return what + ", because the scans are incomplete"
	case d.Scanner == "":
		return what + "; the first scan follows one --drift-scan-interval after the start, unless --drift-scan is off"
	case d.Capped:
		return what + "; remove --drift-scan-share, so that the scanner may keep up"
	}
	return what + "; this clears when the background scanner has compared them, which takes a while after a recovery or a move of slots; " +
		"if the verified-up-to time does not advance, check that a coordinator runs with --drift-scan on"
}

// awaitsScanner reports whether verification only waits for the servers' scanner. A manual scan does not advance the verified-up-to time.
func (d *DriftStatus) awaitsScanner() bool {
	return d.Without == "" && (d.Paused || d.Problem == "" && d.Scanner != "" && !d.Capped)
}

func (l *issueList) addUnverified(drift DriftStatus) {
	if drift.Unverified != "" {
		action := Action{Kind: ScanDrift}
		if drift.awaitsScanner() {
			action = Action{Kind: ShowStatus, Note: "wait, and check again"}
		}
		l.add(rankDrift, "runbooks/alerts.md#drift-scan-stale", action, "%s", drift.Unverified).about(partVerification, "")
	}
	if drift.Unreadable != "" && !drift.UnreadableAllowed {
		l.add(rankDrift, "reference/drift-scans.md#what-is-not-compared", Action{Kind: ListParticipants},
			"some data is never verified; make it readable, or accept that with --drift-scan-allow-unreadable: %s", drift.Unreadable)
	}
}
