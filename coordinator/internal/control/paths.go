package control

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/mutant"
)

// This file reports the paths on which work fails or stalls.

const pathRunbook = "runbooks/alerts.md#path-failing"

const unexplained = "No failed component explains this."

// justEnded is the least time without a failure after which a path may have recovered.
const justEnded = 3 * time.Second

// addPaths must follow the issues of the components, which may explain a path.
func (l *issueList) addPaths(regions []Region) {
	var failing []paths.Path
	for _, r := range regions {
		if r.Status == nil || mutant.On(mutant.StatusIgnoresPaths) {
			continue
		}
		for _, path := range r.Status.Paths {
			if path.Problem(paths.Linger) != "" && !explained(path, regions) {
				failing = append(failing, path)
			}
		}
	}
	slices.SortStableFunc(failing, func(a, b paths.Path) int {
		return cmp.Or(slices.Index(layers, health.Kind(a.Kind))-slices.Index(layers, health.Kind(b.Kind)), evidenceOf(b)-evidenceOf(a))
	})
	impact := health.Impact{Runbook: pathRunbook, Critical: true}
	l.addLossyLinks(failing, regions)
	hasCause := slices.ContainsFunc(slices.Concat(l[:]...), func(i Issue) bool { return i.mayFailPayments() })
	if len(failing) > 0 && !hasCause && !knowsItsCause(failing[0]) && !l.addSlowest(regions) {
		impact.Effect = unexplained + commonCallee(failing)
	}
	for _, path := range failing {
		hasEnded := failuresHaveEnded(path)
		if hasEnded {
			impact.Effect = strings.TrimSpace(fmt.Sprintf("%s The last failure was %v ago. Without another, this clears automatically within %v of it.",
				impact.Effect, millis(path.LastFailureMillis).Round(time.Second), paths.Window))
		}
		issue := l.addImpact(rankPaths, impact, Action{Kind: VerifyRegions}, "%s: %s", text.Escape(path.String()), text.ShortenCause(problemOf(path), 600))
		issue.Part = Part{Kind: health.Kind(path.Kind), From: path.Entry, Region: path.Home, Name: text.Escape(path.Participant)}
		issue.FailingMillis = path.FailingMillis
		issue.hasEnded = hasEnded
		impact.Effect = "" // The first issue says it for all.
	}
	l.addWaits(regions)
}

// addLossyLinks blames the link for calls that fail between two regions, if the participant serves its own region well.
func (l *issueList) addLossyLinks(failing []paths.Path, regions []Region) {
	for _, path := range failing {
		isCrossing := path.Kind == paths.Calls && path.Entry != path.Home && path.Failed > 0
		if !isCrossing || failuresHaveEnded(path) || !worksAtHome(path, regions) {
			continue
		}
		impact := health.Impact{Runbook: "runbooks/link-down.md", Effect: "Payments that need both regions fail or wait. Check the network of each for packet loss, and the load of " + path.Entry + "."}
		issue := l.addImpact(rankLink, impact, verifyAfterRepair, "the link between %s and %s loses or delays calls: %d of %d to participant %s failed or stalled, while its own region's calls succeed",
			path.Entry, path.Home, path.Failed, path.Failed+path.Succeeded, text.Escape(path.Participant))
		issue.between(partLink, path.Entry, path.Home)
		issue.FailingMillis = path.FailingMillis
	}
}

// linkFactor is how much more often calls must fail between two regions than within one. A faulty account fails for every caller.
const linkFactor = 10

func worksAtHome(path paths.Path, regions []Region) bool {
	local := paths.Key{Kind: paths.Calls, Entry: path.Home, Home: path.Home, Participant: path.Participant}
	share := func(p paths.Path) float64 { return float64(p.Failed) / float64(p.Failed+p.Succeeded) }
	works := func(p paths.Path) bool {
		return p.Key == local && p.Succeeded > 0 && p.Problem(paths.Linger) == "" && linkFactor*share(p) < share(path)
	}
	return slices.ContainsFunc(regions, func(r Region) bool { return r.Status != nil && slices.ContainsFunc(r.Status.Paths, works) })
}

// knowsItsCause reports whether a service says why it cannot serve its clients.
func knowsItsCause(path paths.Path) bool { return path.Kind == paths.Clients && path.ProbeError != "" }

// evidenceOf orders the paths of one kind: a known cause first, and then by their failures.
func evidenceOf(path paths.Path) int {
	if knowsItsCause(path) {
		return math.MaxInt
	}
	return path.Failed
}

// failuresHaveEnded allows for the time between two reports of a service.
func failuresHaveEnded(path paths.Path) bool {
	quiet := millis(path.LastFailureMillis)
	if path.Kind == paths.Clients {
		quiet -= paths.ProbeEvery
	}
	return path.ProbeError == "" && quiet >= justEnded
}

// problemOf adds the probe's error to the counts, because that names a cause where a request has often only timed out.
func problemOf(path paths.Path) string {
	if path.ProbeError != "" && path.ProbeError != path.Error {
		path.Error = text.ShortenCause(path.Error, 120) + "; the probe fails: " + path.ProbeError
	}
	return inWords(path.Problem(paths.Linger))
}

// addWaits reports the requests that have no outcome until a failed region has recovered.
func (l *issueList) addWaits(regions []Region) {
	impact := health.Impact{Runbook: "runbooks/region-lost.md#the-at-risk-policy", Critical: true}
	for _, r := range regions {
		if r.Status == nil {
			continue
		}
		for _, path := range r.Status.Paths {
			if waits := path.Waits(); waits != "" {
				l.addImpact(rankRecovery, impact, Action{Kind: ShowDetails}, "%s: %s", text.Escape(path.String()), waits).about(partClients, r.Region)
			}
		}
	}
}

// commonCallee returns a sentence if all failing calls go to one participant, and "" otherwise.
func commonCallee(failing []paths.Path) string {
	calls := slices.DeleteFunc(slices.Clone(failing), func(p paths.Path) bool { return p.Kind != paths.Calls })
	if len(calls) == 0 || slices.ContainsFunc(calls, func(p paths.Path) bool { return p.Participant != calls[0].Participant }) {
		return ""
	}
	callee := text.Escape(calls[0].Participant)
	if !slices.ContainsFunc(calls, func(p paths.Path) bool { return p.Home != calls[0].Home }) {
		callee += " in " + calls[0].Home
	}
	return " Every failing call goes to participant " + callee + ". Check that it is registered and running, and read its log and the coordinator's."
}

// explained reports whether another issue says that the end of a path is down.
func explained(path paths.Path, regions []Region) bool {
	home := slices.IndexFunc(regions, func(r Region) bool { return r.Region == path.Home })
	if home < 0 || path.Kind == paths.Clients {
		return false
	}
	return regions[home].Status == nil || slices.ContainsFunc(regions[home].Components, func(c health.Component) bool {
		return !c.Up && c.Kind == health.Participant && c.Name == path.Participant
	})
}

func (l *issueList) addRestoredArbiter(regions []Region) {
	if slices.ContainsFunc(regions, func(r Region) bool { return r.Status != nil && r.Status.ArbiterRestored }) {
		l.add(rankStopped, "runbooks/arbiter-lost.md", Action{Kind: ArbiterRestored}, "the arbiter was restored from a backup, so the slots' owners that it shows are outdated").about(health.Arbiter, "")
	}
}

// pathChecks has every coordinator probe its paths now. Failures that have just ended, and requests that wait for a failed region, are only warnings.
func (s Monitor) pathChecks(ctx context.Context) []Check {
	ctx, cancel := s.within(ctx)
	defer cancel()
	found := map[string][]paths.Path{}
	var checks []Check
	var mu sync.Mutex
	var all sync.WaitGroup
	for name, region := range s.File.Regions {
		for _, base := range region.Admin {
			all.Go(func() {
				var probed []paths.Path
				err := s.Regions.CallAt(ctx, base, http.MethodGet, paths.Route+"?probe=true", &probed)
				mu.Lock()
				defer mu.Unlock()
				found[name] = paths.Merge(found[name], probed)
				if err != nil && !adminclient.HasStatus(err, http.StatusNotFound) { // Other checks fail if the whole region is down.
					checks = append(checks, Check{Name: "paths from " + text.Host(base), OK: true, Warning: true, Text: "not probed" + because(err)})
				}
			})
		}
	}
	all.Wait()
	for _, name := range s.File.Names() {
		working := 0
		for _, path := range found[name] {
			if waits := path.Waits(); waits != "" {
				checks = append(checks, Check{Name: path.String(), OK: true, Warning: true, Text: waits})
			}
			if problem := path.Problem(paths.Linger); problem != "" {
				ended := path.Problem(justEnded) == ""
				checks = append(checks, Check{Name: path.String(), OK: ended, Warning: ended, Text: problem})
			} else if path.Waiting == 0 {
				working++
			}
		}
		if working > 0 {
			checks = append(checks, Check{Name: "paths from " + name, OK: true, Text: fmt.Sprintf("%d of %d work", working, len(found[name]))})
		}
	}
	return checks
}
