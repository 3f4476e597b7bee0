package schedules

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/availability"
)

// This file says which requests each fault may fail, and which components status may blame for it.

// withInner returns a fault and all that it contains.
func (f Fault) withInner() []Fault {
	all := []Fault{f}
	if f.Kind == addedPartitions { // It ends by killing the region's coordinator.
		all = append(all, Fault{Kind: kill, Region: f.Region})
	}
	for _, inner := range f.During {
		all = append(all, inner.withInner()...)
	}
	return all
}

// regions returns the regions that a fault takes place in.
func (f Fault) regions() []string {
	hitsOneRegion := []string{killOutage, freezeOutage, isolationOutage, databaseOutage, disksOutage, oldDisksOutage, unreplicatedOutage, expiredOutage, expiredDisksOutage}
	switch {
	case f.Kind == survive && !slices.Contains(hitsOneRegion, cmp.Or(f.Outage, killOutage)), f.Kind == secondFailover, f.Kind == forkedRegion:
		return regionNames
	case f.Kind == partition, f.Kind == oneWay, f.Kind == reversedFailover:
		return []string{f.Region, f.To}
	default:
		return []string{f.Region}
	}
}

func (f Fault) reach() availability.Reach {
	switch f.Kind {
	case kafkaLeader, restartKafka, addedPartitions, wrongClock:
		return availability.Reach{}
	case partition, oneWay:
		return availability.Reach{All: f.regions()}
	default:
		return availability.Reach{Any: f.regions()}
	}
}

// reachOf returns the reach of a fault in a scenario's trace. The steps of a scripted fault have that of the whole.
func (f Fault) reachOf(label string) availability.Reach {
	all := f.withInner()
	return all[max(0, slices.IndexFunc(all, func(inner Fault) bool { return inner.label() == label }))].reach()
}

// components returns the values of part.kind in status that describe a fault.
func (f Fault) components() []string {
	like := map[string]string{killOutage: kill, freezeOutage: kill, databaseOutage: killDatabase, linkOutage: partition, oneWayOutage: oneWay}
	if kind := like[cmp.Or(f.Outage, killOutage)]; f.Kind == survive && kind != "" {
		return append(Fault{Kind: kind}.components(), "operation", "recovery")
	}
	switch f.Kind {
	case partition, oneWay:
		return []string{"link", "replication", "calls"}
	case noArbiter:
		return []string{"arbiter link", "region"} // A coordinator does not start without the arbiter.
	case kill, restartCoordinator:
		return []string{"region", "coordinator"}
	case killService, restartService, failingAccount:
		return []string{"participant", "calls"}
	case kafkaLeader, restartKafka, addedPartitions:
		return []string{"kafka", "replication"}
	case killDatabase, restartDatabase, switchover, slowDatabase, fullDisk, readOnlyDatabase, lockedDatabase, standbyLoss, stuckSession:
		return []string{"journal", "participant", "calls"}
	case wrongClock:
		return []string{"clock"}
	case handover:
		return []string{"operation"}
	case forkedRegion:
		return append(Fault{Kind: regionLoss}.components(), "stopped slot")
	case reversedFailover:
		return append(Fault{Kind: regionLoss}.components(), "divergence")
	default: // The others lose or replace several servers, and need a recovery.
		return []string{"region", "coordinator", "etcd", "journal", "participant", "kafka", "arbiter link", "link", "replication", "calls", "operation", "at-risk policy", "recovery"}
	}
}

// headline is the first issue of region status.
type headline struct {
	Summary  string
	Critical bool
	Part     struct{ Kind, Region, From, Name string }
	CausedBy string `json:"caused_by"`
}

// assignsBlame is false for a warning about a symptom, which may remain from an earlier fault.
func (h headline) assignsBlame() bool {
	return h.Critical || slices.Contains([]string{"region", "coordinator", "etcd", "journal", "participant", "kafka"}, h.Part.Kind)
}

// explains reports whether one of a scenario's faults is in the component that a headline blames.
func (f Fault) explains(h headline) bool {
	return slices.ContainsFunc(f.withInner(), func(f Fault) bool {
		isThere := h.Part.Region == "" || slices.Contains(f.regions(), h.Part.Region) || slices.Contains(f.regions(), h.Part.From)
		isPlantedDrift := f.Drift && h.Part.Kind == "" && strings.Contains(h.Summary, "drift")
		return isPlantedDrift || isThere && slices.Contains(f.components(), h.Part.Kind)
	})
}

// headlineBeside returns the first cause that is in none of the standing faults' parts, so that those hide no wrong blame.
func headlineBeside(standing []string, issues []headline) (_ headline, exists bool) {
	for _, h := range issues {
		if h.CausedBy == "" && !slices.Contains(standing, h.Part.Name) {
			return h, true
		}
	}
	return headline{}, false
}

// headlineLimit is for how long status may lead with a symptom whose cause it has not found yet.
const headlineLimit = 30 * time.Second

// requireHeadline fails if status keeps leading with a critical issue or a server that no fault explains. The status watcher judges a green status.
func (p *player) requireHeadline(ctx context.Context) error {
	if err := within(ctx, headlineLimit, func() error {
		var regions []struct{ Issues []headline }
		if err := p.decode(ctx, &regions, "region", "status"); err != nil {
			return fmt.Errorf("read the status: %w", err)
		}
		if len(regions) == 0 {
			return nil
		}
		h, exists := headlineBeside(p.standingNames(), regions[0].Issues)
		if !exists {
			return nil
		}
		p.say("the headline blames %v: %.120s", h.Part, h.Summary)
		return need(!h.assignsBlame() || p.outcome.Fault.explains(h), "it blames %+v: %s", h.Part, h.Summary)
	}); err != nil {
		return &Violation{"the headline names the failing component", err}
	}
	return nil
}

// judgeAvailability leaves an open load to its benchmark, because that load may exceed what the machine can serve.
func (p *player) judgeAvailability() {
	if p.Rate == 0 {
		result := availability.Judge(p.outcome.Trace, p.outcome.Fault.reachOf)
		p.say("%s", result.Arming)
		p.outcome.Checks = append(p.outcome.Checks, result)
	}
}
