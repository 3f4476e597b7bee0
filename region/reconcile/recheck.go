package reconcile

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"time"
)

// This file finds rows that were altered or lost shortly after they were verified.
//
// A participant sums its postings by the second in which it wrote them, from the stored columns. The watch takes those sums before
// it verifies the transactions, and takes them again for some minutes. Journals are summed again and compared with each other.
// A sum that differs is no finding: its transactions are compared again.

const (
	recheckSpan  = 5 * time.Minute
	recheckEvery = 25 * time.Second
	// commitTime is how long after its time stamp a posting is usually visible. A later one only causes a comparison.
	commitTime = 2 * time.Second
	// finishTime is how long after a posting its transaction has usually finished. A later one is still to be verified.
	finishTime = 5 * time.Second
	// usualLag is how far a posting's time usually is from its transaction's finish. That span is compared first.
	usualLag = 3 * time.Second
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
	address := fmt.Sprintf("%s/lockstep/holds?sums=true&posted_from=%d&before=%d", r.participants(at.region)[at.participant], from*1000, to*1000)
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
		for ; p.to < to; p.to++ {
			p.verified[p.to] = p.pending
		}
		p.pending = w.at.VerifiedTo()
	}
	w.Memory.places = known
}

// changed returns the transactions of the seconds whose sums differ: those that are likely, and all that are possible.
func (p *postingSums) changed(now map[int64]int64) (likely, possible []Span) {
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
		possible = append(possible, Span{earliest, at.Add(finishTime).UnixMilli()})
	}
	return likely, possible
}

// recheck sums the recent rows again if that is due, and returns how long to rest.
func (w *Watch) recheck(ctx context.Context) time.Duration {
	compared := w.at.To // VerifiedTo moves back after a change, which must not hide the next change.
	if w.Memory == nil || w.at.VerifiedTo() == 0 || time.Since(w.Memory.checkedAt) < min(recheckEvery, w.booksInterval()) {
		return 0
	}
	begun := time.Now()
	w.Memory.checkedAt = begun
	from := max(compared-recheckSpan.Milliseconds(), w.first())
	rep := &Report{horizon: compared, Behind: true, pacer: w.windowPacer()}
	if from < compared {
		if err := w.Rec.tier2(ctx, rep, w.Rec.tier1(ctx, rep), from, compared); err != nil {
			rep.skip("%v", err)
		}
	}
	rep.distinct()
	w.keep(ctx, w.Rec, rep, begun)
	var likely []Span
	for at, p := range w.Memory.places {
		spans, err := w.recheckPostings(ctx, rep, at, p)
		if err != nil {
			rep.skip("recent postings of %s in %s: %v", at.participant, at.region, err)
		}
		likely = append(likely, spans...)
	}
	w.compareLikely(ctx, likely)
	rest := w.restAfter(rep, begun)
	w.tell(ctx, rep, from, compared, rest)
	return rest
}

// recheckPostings makes all possible transactions due, and returns the likely ones. It keeps the old sums if the checkpoint is not saved.
func (w *Watch) recheckPostings(ctx context.Context, rep *Report, at place, p *postingSums) (likely []Span, _ error) {
	if p.from >= p.to || w.Rec.participants(at.region)[at.participant] == "" {
		return nil, nil
	}
	now, err := w.Rec.sumPostings(ctx, rep, at, p.from, p.to)
	if err != nil || now == nil {
		return nil, err
	}
	likely, possible := p.changed(now)
	next := w.at
	for _, span := range w.withinVerified(possible) {
		next.due(Due{Span: span, Next: 1})
	}
	if len(possible) == 0 || w.save(ctx, rep, next) {
		p.sums = now
	}
	return likely, nil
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

// compareLikely reports a changed posting at once. Long spans, as after a restore, wait for their turn.
func (w *Watch) compareLikely(ctx context.Context, likely []Span) {
	for _, span := range w.withinVerified(likely) {
		if span.To-span.From <= w.Window.Milliseconds() {
			w.tell(ctx, w.detect(ctx, span.From, span.To, secondPass), span.From, span.To, 0)
		}
	}
}
