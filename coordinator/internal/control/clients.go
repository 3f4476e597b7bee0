package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file says how many of the clients' requests fail.

// ClientOutcomes counts the requests that a region has taken in the last paths.Window. Failed includes those that stall or must wait.
type ClientOutcomes struct {
	Requests int `json:"requests"`
	Failed   int `json:"failed"`
	// Failing means that the failures are frequent, and have not ended.
	Failing bool `json:"failing"`
}

// clientOutcomes prefers the counts of the services, because many requests fail before a transaction exists.
func clientOutcomes(all []paths.Path) ClientOutcomes {
	byKind := map[paths.Kind]ClientOutcomes{}
	for _, p := range all {
		sum := byKind[p.Kind]
		sum.Requests += p.Succeeded + p.Failed + p.Waiting
		sum.Failed += p.Failed + p.Waiting
		sum.Failing = sum.Failing || p.Failed > 0 && p.Problem(paths.Linger) != "" || p.Waiting > 0
		byKind[p.Kind] = sum
	}
	clients, transactions := byKind[paths.Clients], byKind[paths.Transactions]
	if clients.Requests == 0 || transactions.Failing && !clients.Failing {
		return transactions
	}
	return clients
}

// FailedShare returns the share of requests that fail in the regions that answer.
// Unlike the headline, it keeps a region with a silent participant, because an alert cannot say that those clients are left out.
func (status *Status) FailedShare() float64 {
	var failed, requests int
	for _, r := range status.Regions {
		failed += r.Clients.Failed
		requests += r.Clients.Requests
	}
	return float64(failed) / float64(max(requests, 1))
}

// addClients counts each region's requests, and describes them in the first issue.
func (status *Status) addClients() {
	var counts, sentences []string
	failed, requests, where := 0, 0, ""
	for i := range status.Regions {
		r := &status.Regions[i]
		if r.Status == nil && r.Maintenance {
			continue
		}
		if r.Status == nil {
			sentences = append(sentences, r.describeUncounted())
			where = "Elsewhere, "
			continue
		}
		r.Clients = clientOutcomes(r.Status.Paths)
		if slices.ContainsFunc(r.Components, isSilentParticipant) {
			r.Clients.Failing = true
			sentences = append(sentences, fmt.Sprintf("Every request to a failing participant in %s may fail, and is not counted.", r.Region))
			where = "Elsewhere, "
			continue
		}
		failed += r.Clients.Failed
		requests += r.Clients.Requests
		counts = append(counts, fmt.Sprintf("%s %d of %d", r.Region, r.Clients.Failed, r.Clients.Requests))
	}
	if requests > 0 {
		sentences = append(sentences, fmt.Sprintf("%s%.0f%% of the clients' requests were affected in the last %v (%s).",
			where, 100*float64(failed)/float64(requests), paths.Window, strings.Join(counts, ", ")))
	}
	anyAnswers := slices.ContainsFunc(status.Regions, func(r Region) bool { return r.Status != nil })
	if len(status.Issues) > 0 && anyAnswers && !status.Issues[0].Planned {
		status.Issues[0].Clients = strings.Join(sentences, " ")
	}
}

// isSilentParticipant reports whether the probe fails that also collects the outcomes of a service's clients.
func isSilentParticipant(c health.Component) bool {
	return c.Kind == health.Participant && c.Critical && c.NeedsFailover()
}

// describeUncounted is for a region that does not answer.
func (r *Region) describeUncounted() string {
	if r.owned() == 0 {
		return fmt.Sprintf("Every request that is still sent to %s may fail.", r.Region)
	}
	return fmt.Sprintf("Every request to %s may fail, and it has %.0f%% of the slots.", r.Region, 100*float64(r.owned())/slot.Count)
}
