package schedule

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file finds rows that were altered or lost shortly after they were verified.
//
// A participant sums its postings by the second in which it wrote them, from the stored columns. The watch takes those sums before
// it verifies the transactions, and takes them again for some minutes. Journals are summed by the second too, and compared with each other.
// A sum that differs is no finding: its transactions are compared again.

const (
	recheckSpan  = 5 * time.Minute
	recheckEvery = 25 * time.Second
	// commitTime is how long after its time stamp a posting is usually visible. A later one only causes a comparison.
	commitTime = 2 * time.Second
	// usualLag is how far a posting's time usually is from its transaction's finish. That span is compared first.
	usualLag = 3 * time.Second
	// likelyWindows limits that comparison, in windows. Longer spans, as after a restore, wait for their turn.
	likelyWindows = 2
)

// postingSums are one database's sums. All keys are Unix seconds.
type postingSums struct {
	// from and to bound the seconds that were summed. sums leaves out those without postings.
	from, to int64
	sums     map[int64]int64
	// verified has the time up to which everything was verified before a second, in milliseconds. Its postings are of later transactions.
	verified map[int64]int64
	// pending is that time for the seconds from to on.
	pending int64
}

// sumNewPostings takes the first sums of the seconds that have passed. A database that does not answer is asked for them with the next window.
func (w *Scheduler) sumNewPostings(ctx context.Context) {
	if w.Memory == nil {
		return
	}
	to := time.Now().Add(-commitTime).Unix()
	oldest, known := to-int64(recheckSpan.Seconds()), map[messages.Place]*postingSums{}
	for _, at := range w.Scanner.Places() {
		p := w.Memory.places[at]
		if p == nil {
			p = &postingSums{sums: map[int64]int64{}, verified: map[int64]int64{}}
		}
		known[at] = p
		p.from = max(p.from, oldest)
		p.to = max(p.to, oldest)
		for _, bySecond := range []map[int64]int64{p.sums, p.verified} {
			maps.DeleteFunc(bySecond, func(second, _ int64) bool { return second < oldest })
		}
		sums, err := w.Scanner.SumPostings(ctx, nil, at, p.to, to)
		if err != nil || sums == nil { // The window reports a participant that fails.
			continue
		}
		maps.Copy(p.sums, sums)
		newFrom := p.to
		for ; p.to < to; p.to++ {
			p.verified[p.to] = p.pending
		}
		p.distrust(w.at.Baseline.sumsOf(at), newFrom)
		p.pending = w.at.VerifiedTo()
	}
	w.Memory.places = known
}

// changed returns the transactions of the seconds whose sums differ: those that are likely, and all that are possible.
func (p *postingSums) changed(now map[int64]int64, slow []messages.Span) (likely, possible []messages.Span) {
	for second := p.from; second < p.to; second++ {
		if now[second] == p.sums[second] {
			continue
		}
		at := time.Unix(second, 0)
		earliest := at.Add(-patience).UnixMilli() // Nothing was known to be verified when the watch began.
		if verified := p.verified[second]; verified != 0 {
			earliest = max(min(verified, at.UnixMilli()), at.Add(-recheckSpan).UnixMilli())
		}
		likely = append(likely, messages.Span{From: at.Add(-usualLag).UnixMilli(), To: at.Add(usualLag).UnixMilli()})
		possible = append(possible, messages.Span{From: earliest, To: lastFinish(at, slow)})
	}
	return likely, possible
}

// recentSums are one region's sums of a recheck.
type recentSums struct {
	journal map[int64]int64
	// postings is by participant. It leaves out those that gave no sums.
	postings map[string]map[int64]int64
}

// recheck sums the recent rows again if that is due, and returns how long to rest.
func (w *Scheduler) recheck(ctx context.Context) time.Duration {
	if w.Memory == nil || w.at.VerifiedTo() == 0 || time.Since(w.Memory.checkedAt) < min(recheckEvery, w.booksInterval()) {
		return 0
	}
	begun := time.Now()
	w.Memory.checkedAt = begun
	// It ends at To. VerifiedTo moves back after a change, which must not hide the next change.
	recent := messages.Span{From: max(w.at.To-recheckSpan.Milliseconds(), w.first()), To: w.at.To}
	rep := compare.NewReport(recent.To, w.windowPacer())
	rep.LeftOut, rep.Behind = w.Scanner.LeftOut(), true
	w.Scanner.Concurrent = w.KeepUp
	*w.Scanner = *w.Scanner.Fork(recent.To)
	sums := w.sumRecent(ctx, rep, recent)
	w.recheckJournals(ctx, rep, sums, recent)
	likely := map[string][]messages.Span{}
	for at, p := range w.Memory.places {
		if region := sums[at.Region]; region != nil && region.postings[at.Participant] != nil {
			likely[at.Region] = append(likely[at.Region], w.noteChanges(ctx, rep, p, region.postings[at.Participant])...)
		}
	}
	// This reports a changed posting at once. The repeated comparison that noteChanges has scheduled covers any that it misses.
	w.Scanner.PerRegion(rep, func(r *compare.Scanner, rep *compare.Report, region string) {
		for _, span := range newest(w.withinVerified(likely[region]), likelyWindows*w.Window) {
			r.CompareBranches(ctx, rep, region, span.From, span.To, compare.SecondPass)
		}
	})
	rep.NoteLeftOut()
	rep.Distinct()
	w.keep(ctx, w.Scanner, rep, begun)
	rest := w.restAfter(rep, begun)
	w.tell(ctx, recentCheck, rep, recent.From, recent.To, rest)
	return rest
}

// sumRecent returns the sums by region.
func (w *Scheduler) sumRecent(ctx context.Context, rep *compare.Report, recent messages.Span) map[string]*recentSums {
	all := map[string]*recentSums{}
	for _, region := range w.Scanner.Regions {
		all[region] = &recentSums{postings: map[string]map[int64]int64{}}
	}
	w.Scanner.PerRegion(rep, func(r *compare.Scanner, rep *compare.Report, region string) {
		if recent.From < recent.To && len(r.Regions) > 1 {
			all[region].journal = r.JournalChecksums(ctx, rep, region, recent)
		}
		for name := range r.Participants(region) {
			p := w.Memory.places[messages.Place{Region: region, Participant: name}]
			if p == nil || p.from >= p.to {
				continue
			}
			sums, err := r.SumPostings(ctx, rep, messages.Place{Region: region, Participant: name}, p.from, p.to)
			if err != nil {
				rep.Skip("recent postings of %s in %s: %v", name, region, err)
				continue
			}
			all[region].postings[name] = sums
		}
	})
	return all
}

// recheckJournals compares the journals' rows in the seconds whose checksums differ.
func (w *Scheduler) recheckJournals(ctx context.Context, rep *compare.Report, sums map[string]*recentSums, recent messages.Span) {
	var checksums []map[int64]int64
	for _, region := range sums {
		checksums = append(checksums, region.journal)
	}
	differing := differingSeconds(checksums, recent)
	if len(sums) < 2 || recent.From >= recent.To || len(differing) == 0 {
		return
	}
	heads := w.Scanner.CompareHeads(ctx, rep)
	for _, span := range differing {
		if err := w.Scanner.CompareJournals(ctx, rep, heads, span.From, span.To); err != nil {
			rep.Skip("%v", err)
		}
	}
}

// noteChanges makes all possible transactions due, and returns the likely ones. It keeps the old sums if the checkpoint is not saved.
func (w *Scheduler) noteChanges(ctx context.Context, rep *compare.Report, p *postingSums, now map[int64]int64) []messages.Span {
	likely, possible := p.changed(now, w.Memory.slow)
	next := w.at
	next.Changed = slices.Concat(next.Changed, possible)
	for _, span := range w.withinVerified(possible) {
		next.due(Due{Span: span, Next: 1})
	}
	if len(possible) == 0 || w.save(ctx, rep, next) {
		p.sums = now
	}
	return likely
}

// withinVerified joins spans, and leaves out the times that no window has reached yet.
func (w *Scheduler) withinVerified(spans []messages.Span) (within []messages.Span) {
	for _, span := range messages.Joined(spans, 0) {
		if span.To = min(span.To, w.at.To); span.From < span.To {
			within = append(within, span)
		}
	}
	return within
}

// newest returns the end of some sorted spans, with a total length of at most limit.
func newest(spans []messages.Span, limit time.Duration) (out []messages.Span) {
	left := limit.Milliseconds()
	for _, span := range slices.Backward(spans) {
		if left == 0 {
			break
		}
		span.From = max(span.From, span.To-left)
		left -= span.To - span.From
		out = append(out, span)
	}
	return out
}

// differingSeconds returns the parts of a span in which the regions' checksums differ. That is all of it if a region gave none.
func differingSeconds(byRegion []map[int64]int64, within messages.Span) (differing []messages.Span) {
	const nearMillis = 2000 // One request for both is cheaper.
	for _, sums := range byRegion {
		if sums == nil {
			return []messages.Span{within}
		}
		for second, sum := range sums {
			for _, other := range byRegion {
				if other[second] != sum {
					differing = append(differing, messages.Span{From: max(second*1000, within.From), To: min((second+1)*1000, within.To)})
				}
			}
		}
	}
	return messages.Joined(differing, nearMillis)
}
