package reconcile

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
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
	// finishTime is how long after a posting its transaction has usually finished. Slower transactions are remembered.
	finishTime = 5 * time.Second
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

// sumPostings returns nil if the participant does not sum its postings.
func (r *Reconciler) sumPostings(ctx context.Context, rep *Report, at place, from, to int64) (map[int64]int64, error) {
	address := fmt.Sprintf("%s"+protocol.Holds+"?sums=true&posted_from=%d&before=%d", r.participants(at.region)[at.participant], from*1000, to*1000)
	raw, status, err := r.call(ctx, rep, http.MethodGet, address, nil, nil)
	if status == http.StatusBadRequest || status == http.StatusNotFound || err == nil && !bytes.HasPrefix(raw, []byte("{")) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	sums := map[int64]int64{}
	return sums, json.Unmarshal(raw, &sums)
}

// sumNewPostings takes the first sums of the seconds that have passed. A database that does not answer is asked for them with the next window.
func (w *Watch) sumNewPostings(ctx context.Context) {
	if w.Memory == nil {
		return
	}
	to := time.Now().Add(-commitTime).Unix()
	oldest, known := to-int64(recheckSpan.Seconds()), map[place]*postingSums{}
	for _, at := range w.Rec.places() {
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
		sums, err := w.Rec.sumPostings(ctx, nil, at, p.to, to)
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
func (p *postingSums) changed(now map[int64]int64, slow []Span) (likely, possible []Span) {
	for second := p.from; second < p.to; second++ {
		if now[second] == p.sums[second] {
			continue
		}
		at := time.Unix(second, 0)
		earliest := at.Add(-patience).UnixMilli() // Nothing was known to be verified when the watch began.
		if verified := p.verified[second]; verified != 0 {
			earliest = max(min(verified, at.UnixMilli()), at.Add(-recheckSpan).UnixMilli())
		}
		likely = append(likely, Span{at.Add(-usualLag).UnixMilli(), at.Add(usualLag).UnixMilli()})
		possible = append(possible, Span{earliest, lastFinish(at, slow)})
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
func (w *Watch) recheck(ctx context.Context) time.Duration {
	if w.Memory == nil || w.at.VerifiedTo() == 0 || time.Since(w.Memory.checkedAt) < min(recheckEvery, w.booksInterval()) {
		return 0
	}
	begun := time.Now()
	w.Memory.checkedAt = begun
	// It ends at To. VerifiedTo moves back after a change, which must not hide the next change.
	recent := Span{max(w.at.To-recheckSpan.Milliseconds(), w.first()), w.at.To}
	rep := &Report{horizon: recent.To, LeftOut: w.Rec.leftOut(), Behind: true, pacer: w.windowPacer()}
	w.Rec.Concurrent = w.KeepUp
	w.Rec.looked = newLooked(recent.To)
	sums := w.sumRecent(ctx, rep, recent)
	w.recheckJournals(ctx, rep, sums, recent)
	likely := map[string][]Span{}
	for at, p := range w.Memory.places {
		if region := sums[at.region]; region != nil && region.postings[at.participant] != nil {
			likely[at.region] = append(likely[at.region], w.noteChanges(ctx, rep, p, region.postings[at.participant])...)
		}
	}
	// This reports a changed posting at once. The repeated comparison that noteChanges has scheduled covers any that it misses.
	w.Rec.perRegion(rep, func(r *Reconciler, rep *Report, region string) {
		for _, span := range newest(w.withinVerified(likely[region]), likelyWindows*w.Window) {
			r.tier3(ctx, rep, region, span.From, span.To, secondPass)
		}
	})
	rep.doubtful()
	rep.distinct()
	w.keep(ctx, w.Rec, rep, begun)
	rest := w.restAfter(rep, begun)
	w.tell(ctx, recentCheck, rep, recent.From, recent.To, rest)
	return rest
}

// sumRecent returns the sums by region.
func (w *Watch) sumRecent(ctx context.Context, rep *Report, recent Span) map[string]*recentSums {
	all := map[string]*recentSums{}
	for _, region := range w.Rec.Regions {
		all[region] = &recentSums{postings: map[string]map[int64]int64{}}
	}
	w.Rec.perRegion(rep, func(r *Reconciler, rep *Report, region string) {
		if recent.From < recent.To && len(r.Regions) > 1 {
			all[region].journal = r.journalChecksums(ctx, rep, region, recent)
		}
		for name := range r.participants(region) {
			p := w.Memory.places[place{region, name}]
			if p == nil || p.from >= p.to {
				continue
			}
			sums, err := r.sumPostings(ctx, rep, place{region, name}, p.from, p.to)
			if err != nil {
				rep.skip("recent postings of %s in %s: %v", name, region, err)
				continue
			}
			all[region].postings[name] = sums
		}
	})
	return all
}

// recheckJournals compares the journals' rows in the seconds whose checksums differ.
func (w *Watch) recheckJournals(ctx context.Context, rep *Report, sums map[string]*recentSums, recent Span) {
	var checksums []map[int64]int64
	for _, region := range sums {
		checksums = append(checksums, region.journal)
	}
	differing := differingSeconds(checksums, recent)
	if len(sums) < 2 || recent.From >= recent.To || len(differing) == 0 {
		return
	}
	heads := w.Rec.tier1(ctx, rep)
	for _, span := range differing {
		if err := w.Rec.tier2(ctx, rep, heads, span.From, span.To); err != nil {
			rep.skip("%v", err)
		}
	}
}

// noteChanges makes all possible transactions due, and returns the likely ones. It keeps the old sums if the checkpoint is not saved.
func (w *Watch) noteChanges(ctx context.Context, rep *Report, p *postingSums, now map[int64]int64) []Span {
	likely, possible := p.changed(now, w.Memory.slow)
	next := w.at
	for _, span := range w.withinVerified(possible) {
		next.due(Due{Span: span, Next: 1})
	}
	if len(possible) == 0 || w.save(ctx, rep, next) {
		p.sums = now
	}
	return likely
}

// withinVerified joins spans, and leaves out the times that no window has reached yet.
func (w *Watch) withinVerified(spans []Span) (within []Span) {
	for _, span := range joined(spans, 0) {
		if span.To = min(span.To, w.at.To); span.From < span.To {
			within = append(within, span)
		}
	}
	return within
}

// newest returns the end of some sorted spans, with a total length of at most limit.
func newest(spans []Span, limit time.Duration) (out []Span) {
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
