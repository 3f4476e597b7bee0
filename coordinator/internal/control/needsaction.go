package control

import (
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/failover"
)

// operationIdleMax is how long a running operation may go without progress before it counts as interrupted.
const operationIdleMax = 30 * time.Second

// NeedsAction returns the issues, without the planned ones and that of an operation that is making progress.
func (s *Status) NeedsAction(now time.Time) []Issue {
	return slices.DeleteFunc(slices.Clone(s.withoutProgress(now)), func(i Issue) bool { return i.Planned })
}

func (s *Status) withoutProgress(now time.Time) []Issue {
	run := s.Operation
	if run == nil || run.Status != failover.Running {
		return s.Issues
	}
	progress := max(run.BegunMillis, run.RestUntilMillis)
	for _, batch := range run.Batches {
		progress = max(progress, batch.Served)
	}
	if now.Sub(time.UnixMilli(progress)) > operationIdleMax {
		return s.Issues
	}
	return slices.DeleteFunc(slices.Clone(s.Issues), func(i Issue) bool { return i.Summary == progressText(run, nil) })
}
