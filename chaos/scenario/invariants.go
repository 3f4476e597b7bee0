package scenario

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// invariantLag is how long an invariant's rows must persist. The suite cannot see the replication of every table.
const invariantLag = 5 * time.Second

// lastingReadings runs a participant's invariants until they hold, or for invariantLag.
func (r *running) lastingReadings(ctx context.Context, m *proc.Member) []check.Reading {
	for end := time.Now().Add(r.scaled(invariantLag)); ; {
		readings := r.readInvariants(ctx, m)
		if !slices.ContainsFunc(readings, isNotHeld) || time.Now().After(end) || !delay.Wait(ctx, 200*time.Millisecond) {
			return readings
		}
	}
}

func isNotHeld(reading check.Reading) bool { return reading.Count > 0 || reading.Error != "" }

// readInvariants runs a participant's invariants once in each of its databases.
func (r *running) readInvariants(ctx context.Context, m *proc.Member) (readings []check.Reading) {
	for i, region := range r.d.Regions {
		for _, invariant := range m.Invariants {
			rows, err := check.Query(ctx, m.Databases[i].Address, invariant.SQL)
			reading := check.Reading{Participant: cmp.Or(m.Name, "participant"), Invariant: invariant.Name, Region: region.Name, Rows: rows}
			if err != nil {
				reading.Error = err.Error()
			}
			readings = append(readings, reading)
		}
		if m.Shared() {
			break
		}
	}
	return readings
}
