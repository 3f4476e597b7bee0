package risk

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
)

// failureMemory is how long an unchanged rule is reported after its last failure.
const failureMemory = 15 * time.Minute

// Failures has the last payment for which each rule has failed in this process. It is safe for concurrent use.
type Failures struct {
	mu     sync.Mutex
	byRule map[string]Facts
}

func (all *Failures) note(rule string, f Facts) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byRule == nil {
		all.byRule = map[string]Facts{}
	}
	all.byRule[rule] = f
}

// Any reports whether Current has anything to check.
func (all *Failures) Any() bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return len(all.byRule) > 0
}

// Current returns an error for each recent failure that the rules would repeat. A corrected rule is thus cleared at once.
func (all *Failures) Current(rules *Set, now time.Time) (failing []error) {
	all.mu.Lock()
	maps.DeleteFunc(all.byRule, func(_ string, f Facts) bool { return now.Sub(f.At) > failureMemory })
	recent := maps.Clone(all.byRule)
	all.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(recent)) {
		if verdict, _ := rules.decide(recent[name]); verdict.Error != "" {
			failing = append(failing, fmt.Errorf("correct the rule %q in the settings; it has stopped the %s payment %s: %s", verdict.Rule, recent[name].Method, recent[name].ID, verdict.Error))
		}
	}
	return failing
}

// Decide applies the risk rules, and the routes to a channel payment. If one of them fails, it returns a problem and no verdict.
// The payment is then neither admitted nor denied, and the same request succeeds once the rule is corrected.
func (c Checker) Decide(rules *Set, f Facts) (Verdict, Route, error) {
	verdict, route := rules.decide(f)
	if verdict.Error == "" {
		return verdict, route, nil
	}
	c.Failures.note(verdict.Rule, f)
	c.Log.Warn("a rule could not be evaluated, so its payment was not started", "rule", verdict.Rule, "payment", f.ID, "err", verdict.Error)
	return Verdict{}, Route{}, problem.New(http.StatusServiceUnavailable, "rule_failed", "A rule could not be evaluated; repeat the same request later", "",
		"an operator must correct the rule %q", verdict.Rule)
}

var longNumber = regexp.MustCompile(`[0-9]{7,}`)

// failed returns the verdict of a rule that has failed. An error can quote the card token.
func failed(rule string, err error) Verdict {
	return Verdict{Deny, rule, fmt.Sprintf("%.300s", longNumber.ReplaceAllString(err.Error(), "…"))}
}
