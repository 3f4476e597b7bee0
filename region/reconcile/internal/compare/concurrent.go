package compare

import (
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file runs one step of a scan for every region, and merges the results.

// PerRegion runs a step for each region. A step may add findings, and may depend only on those of earlier steps and of its own region.
// The report is the same with and without Concurrent.
func (r *Scanner) PerRegion(rep *Report, step func(r *Scanner, rep *Report, region string)) {
	if !r.Concurrent {
		for _, region := range r.Regions {
			step(r, rep, region)
		}
		return
	}
	workers, parts := make([]Scanner, len(r.Regions)), make([]Report, len(r.Regions))
	var wg sync.WaitGroup
	for i, region := range r.Regions {
		workers[i] = *r
		workers[i].looked.faulty, workers[i].looked.unknown = map[messages.Place]map[string]bool{}, map[messages.Place]map[string]bool{}
		workers[i].looked.sources = map[messages.Place]*accountSource{}
		parts[i] = Report{Findings: slices.Clone(rep.Findings), LeftOut: rep.LeftOut, Behind: rep.Behind, Whole: rep.Whole, horizon: rep.horizon, now: rep.now}
		wg.Go(func() { step(&workers[i], &parts[i], region) })
	}
	wg.Wait()
	earlier := len(rep.Findings)
	for i := range parts {
		maps.Copy(r.looked.faulty, workers[i].looked.faulty)
		maps.Copy(r.looked.unknown, workers[i].looked.unknown)
		maps.Copy(r.looked.sources, workers[i].looked.sources)
		parts[i].Findings = parts[i].Findings[earlier:]
		rep.merge(&parts[i])
	}
}

// merge adds a region's findings, counts and notes.
func (rep *Report) merge(part *Report) {
	rep.Findings = append(rep.Findings, part.Findings...)
	rep.Skipped = append(rep.Skipped, part.Skipped...)
	for _, text := range part.Unread {
		rep.NotRead("%s", text)
	}
	for _, text := range part.Partial {
		rep.NotePartial("%s", text)
	}
	rep.Branches += part.Branches
	rep.Books += part.Books
	rep.Open += part.Open
	rep.Bytes += part.Bytes
	rep.waited = max(rep.waited, part.waited)
	rep.unjudged.Join(part.unjudged)
	rep.slow.Join(part.slow)
}

// requestsAtOnce bounds the requests that one region's part of a scan has in flight.
const requestsAtOnce = 4

// overlap runs steps that only read, and returns the first error. Each may wait for a distant region, and a rejoin waits for all of them.
// A step's report starts without findings. The merged report is the same with and without Concurrent.
func (r *Scanner) overlap(rep *Report, count int, step func(rep *Report, i int) error) error {
	if !r.Concurrent || count == 1 {
		for i := range count {
			if err := step(rep, i); err != nil {
				return err
			}
		}
		return nil
	}
	for first := 0; first < count; first += requestsAtOnce {
		parts := make([]Report, min(requestsAtOnce, count-first))
		var steps errgroup.Group
		for i := range parts {
			parts[i] = Report{horizon: rep.horizon, now: rep.now, waited: rep.waited}
			steps.Go(func() error { return step(&parts[i], first+i) })
		}
		err := steps.Wait()
		for i := range parts {
			rep.merge(&parts[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}
