package reconcile

import (
	"maps"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file runs one step of a scan for every region, and merges the results.

// perRegion runs a step for each region. A step may add findings, and may depend only on those of earlier steps and of its own region.
// The report is the same with and without Concurrent.
func (r *Scanner) perRegion(rep *ScanReport, step func(r *Scanner, rep *ScanReport, region string)) {
	if !r.Concurrent {
		for _, region := range r.Regions {
			step(r, rep, region)
		}
		return
	}
	workers, parts := make([]Scanner, len(r.Regions)), make([]ScanReport, len(r.Regions))
	var wg sync.WaitGroup
	for i, region := range r.Regions {
		workers[i] = *r
		workers[i].looked.faulty, workers[i].looked.unknown = map[messages.Place]map[string]bool{}, map[messages.Place]map[string]bool{}
		workers[i].looked.sources = map[messages.Place]*accountSource{}
		parts[i] = ScanReport{Findings: slices.Clone(rep.Findings), LeftOut: rep.LeftOut, Behind: rep.Behind, Whole: rep.Whole, horizon: rep.horizon, now: rep.now}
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
func (rep *ScanReport) merge(part *ScanReport) {
	rep.Findings = append(rep.Findings, part.Findings...)
	rep.Skipped = append(rep.Skipped, part.Skipped...)
	for _, text := range part.Unread {
		rep.notRead("%s", text)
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
