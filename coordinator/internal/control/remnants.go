package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/region/registry"
)

const remnantTimeout = time.Second

// remnants describes what still accepts connections in a region whose coordinators do not answer. That tells a stopped
// coordinator from a lost region. It is only advice: a proxy can accept for a dead server, and a partition hides a live one.
func (s Monitor) remnants(ctx context.Context, region string) string {
	addresses := map[string][]string{"Kafka": s.File.Regions[region].Kafka}
	listing, cancel := context.WithTimeout(ctx, remnantTimeout)
	defer cancel()
	participants, listErr := s.Participants(listing)
	mismatch, err := witness.LastMismatch(listing, s.Arbiter, region)
	if listErr = cmp.Or(listErr, err); mismatch != nil {
		return fmt.Sprintf("Its coordinator at %s refused its stores at %s: %s. Start it on the region's own stores.",
			text.Escape(mismatch.Address), time.UnixMilli(mismatch.AtMillis).UTC().Format(time.RFC3339), text.Shorten(mismatch.Cause, 200))
	}
	for _, p := range participants {
		if u, err := url.Parse(p.Endpoints[region]); err == nil && u.Host != "" && p.EffectivePlacement() == registry.Replicated {
			addresses["participant "+p.Name] = []string{net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), u.Scheme))}
		}
	}
	names := slices.Sorted(maps.Keys(addresses))
	accepts := make([]atomic.Bool, len(names))
	var dials sync.WaitGroup
	for i, name := range names {
		for _, address := range addresses[name] {
			dials.Go(func() {
				if conn, err := (dial.Dialer{Timeout: remnantTimeout}).DialContext(ctx, "tcp", address); err == nil && conn.Close() == nil {
					accepts[i].Store(true)
				}
			})
		}
	}
	dials.Wait()
	found := map[bool][]string{}
	for i, name := range names {
		found[accepts[i].Load()] = append(found[accepts[i].Load()], name)
	}
	up, down := strings.Join(found[true], ", "), strings.Join(found[false], ", ")
	switch {
	case listErr != nil:
		return "The state of its other components is unknown."
	case up == "":
		return "The whole region seems down or cut off. Also unreachable there: " + down + "."
	case down == "":
		return "Only its coordinators seem down, so try restarting them before a failover. Still accepting connections: " + up + "."
	}
	return "Also unreachable there: " + down + ". Still accepting connections: " + up + "."
}

// distress returns the recent message of a region's coordinator that cannot be asked, or "".
func (s Monitor) distress(ctx context.Context, region string) string {
	ctx, cancel := context.WithTimeout(ctx, remnantTimeout)
	defer cancel()
	message, _, err := health.ReadDistress(ctx, s.Arbiter, region)
	age := time.Since(time.UnixMilli(message.AtMillis))
	if err != nil || age > health.DistressLasts { // The region's own error is shown in any case.
		return ""
	}
	return text.Escape(fmt.Sprintf("coordinator %s reported %v ago that %s", message.Address, max(0, age).Round(time.Second), message.Cause))
}

// silenceReasonOf returns the reason that the errors of some coordinators share. One that answers 503 runs, and has not finished starting.
func silenceReasonOf(errs []error) health.Reason {
	var shared health.Reason
	for _, err := range errs {
		reason := health.ReasonOf(err)
		if adminclient.HasStatus(err, http.StatusServiceUnavailable) {
			reason = health.Starting
		}
		if shared != "" && reason != shared {
			return health.Failed
		}
		shared = reason
	}
	return shared
}

// whySilent says why some or all of the region's coordinators do not answer.
func (r *Region) whySilent() string {
	seen := text.ShortenCause(inWords(text.WithoutJSON(r.Error)), 300)
	if r.silenceReason == health.TimedOut && r.Status == nil {
		seen = "no answer in time, so it is frozen, overloaded or cut off"
	}
	if r.distress == "" {
		return seen
	}
	return r.distress + " (" + seen + ")"
}
