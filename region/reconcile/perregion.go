package reconcile

import (
	"maps"
	"slices"
	"sync"
)

// This file runs one step of a scan for every region, and merges the results.

// perRegion runs a step for each region. A step may add findings, and may depend only on those of earlier steps and of its own region.
// The report is the same with and without Concurrent.
func (r *Reconciler) perRegion(rep *Report, step func(r *Reconciler, rep *Report, region string)) {
	if !r.Concurrent {
		for _, region := range r.Regions {
			step(r, rep, region)
		}
		return
	}
	workers, parts := make([]Reconciler, len(r.Regions)), make([]Report, len(r.Regions))
	var wg sync.WaitGroup
	for i, region := range r.Regions {
		workers[i] = *r
		workers[i].looked.faulty, workers[i].looked.unknown = map[place]map[string]bool{}, map[place]map[string]bool{}
		workers[i].looked.sources = map[place]*accountSource{}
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
		rep.notRead("%s", text)
	}
	for _, text := range part.Partial {
		rep.partial("%s", text)
	}
	rep.Branches += part.Branches
	rep.Books += part.Books
	rep.Open += part.Open
	rep.Bytes += part.Bytes
	rep.waited = max(rep.waited, part.waited)
	rep.unjudged.join(part.unjudged)
	rep.slow.join(part.slow)
}
