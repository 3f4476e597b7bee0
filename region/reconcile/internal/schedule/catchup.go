package schedule

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This section looks at what lies before the checkpoint: times in which something came late or was on its way, and everything a second time.

// Due is a time that is to be looked at again, window after window.
type Due struct {
	messages.Span
	// Next is when, unix ms. Open: something in it was on its way.
	Next int64 `json:"next"`
	Open bool  `json:"open,omitempty"`
	// Done is up to where that was done, and Left what was still on its way there.
	Done int64         `json:"done,omitempty"`
	Left messages.Span `json:"left,omitzero"`
}

const (
	// dueMax bounds how many times are due: those that are near each other become one.
	dueMax = 100
	// dueRest is how long what is on its way is left alone at most between two looks.
	dueRest = 10 * time.Minute
	// secondLook is how long a look of the second pass is to take: a new window waits for it, and for the rest after it.
	secondLook = 500 * time.Millisecond
	// strideMin and strideMax bound how much time it has.
	strideMin, strideMax = time.Second, time.Hour
	// secondRows bounds its transactions. The time alone does not, because a peak can follow hours without traffic.
	secondRows = 1000
	// passRest is how long after the beginning of a second pass the next one begins at the earliest.
	passRest = 10 * time.Minute
)

// stands says whether something has been on its way for longer than a window waits: further ones do not wait for it.
func (c *Checkpoint) stands() bool {
	return slices.ContainsFunc(c.Again, func(d Due) bool { return d.Open })
}

// later has a time looked at again that had something on its way; the older it is, the more rarely.
func (c *Checkpoint) later(s messages.Span) {
	if s.To == 0 {
		return
	}
	now := time.Now()
	rest := min(max(now.Sub(time.UnixMilli(s.To))/10, idle), dueRest)
	c.due(Due{Span: s, Next: now.Add(rest).UnixMilli(), Open: true})
}

// due adds times that are to be looked at again.
func (c *Checkpoint) due(more ...Due) {
	all := slices.Concat(c.Again, more) // the list may be another checkpoint's
	for gap := int64(0); ; gap = max(2*gap, 1000) {
		if c.Again = joinDue(all, gap); len(c.Again) <= dueMax {
			return
		}
	}
}

// joinDue makes one of times that are no further apart than near. That one is begun anew: what came is maybe where it was done.
func joinDue(all []Due, near int64) (out []Due) {
	var spans []messages.Span
	for _, d := range all {
		spans = append(spans, d.Span)
	}
	for _, s := range messages.Joined(spans, near) {
		var one *Due
		for _, d := range all {
			if d.From < s.From || d.To > s.To {
				continue
			}
			if one == nil {
				one = &d
				continue
			}
			one = &Due{Span: s, Next: min(one.Next, d.Next), Open: one.Open || d.Open}
		}
		out = append(out, *one)
	}
	return out
}

// late asks the regions what came since the last question, and has those times looked at again. More: they have not told all, and the
// next window waits for the rest, for it would be taken for late too.
func (w *Scheduler) late(ctx context.Context) (more bool, err error) {
	came, whole := map[string]*journal.Heads{}, int64(0)
	var late []Due
	var awaiting int64
	for _, region := range w.Scanner.Regions {
		a, err := w.Scanner.Since(ctx, region, messages.SinceQuestion{Heads: w.heads.by[region], Before: w.at.To})
		if err != nil {
			return false, fmt.Errorf("what came late in %s: %w", region, err)
		}
		came[region], more, whole = a.Heads, more || a.More, max(whole, a.Whole)
		awaiting = max(awaiting, cmp.Or(a.Awaiting, a.Whole+messages.WholeMargin.Milliseconds()))
		for _, s := range a.Late {
			late = append(late, Due{Span: s, Next: 1})
		}
	}
	w.kept, w.awaiting = whole, awaiting
	if w.Awaited {
		// The others have every commit of a region that is left out, and its recovery compares it. Its last transactions
		// must not count as late when it returns, because they may have expired by then.
		for _, region := range w.Scanner.LeftOut() {
			delete(w.heads.by, region)
		}
	}
	if len(late) > 0 { // before the heads pass them
		next := w.at
		next.due(late...)
		if err := w.put(ctx, next); err != nil {
			return false, err
		}
	}
	for region, h := range came {
		if h != nil {
			w.heads.by[region] = h
		}
	}
	return more, nil
}

// behind looks at one time before the checkpoint, if its turn has come, and says how long to rest.
func (w *Scheduler) behind(ctx context.Context) time.Duration {
	switch next := w.nextDue(); {
	case next >= 0:
		return w.again(ctx, next)
	case w.Survivors, w.end()-w.at.To >= w.Window.Milliseconds(): // what is new comes first
		return 0
	case !w.KeepUp:
		return w.second(ctx)
	case time.Now().After(w.secondAt): // It rests while the windows continue.
		rest := w.second(ctx)
		w.secondAt = time.Now().Add(rest)
	}
	return 0
}

// nextDue returns the index of the time that has been due for longest, or -1.
func (w *Scheduler) nextDue() int {
	now, next := time.Now().UnixMilli(), -1
	for i, d := range w.at.Again {
		if d.Next <= now && (next < 0 || d.Next < w.at.Again[next].Next) {
			next = i
		}
	}
	return next
}

// again looks at the next window of a time that is due.
func (w *Scheduler) again(ctx context.Context, i int) time.Duration {
	begun := time.Now()
	next, d := w.at, w.at.Again[i]
	next.Again = slices.Delete(slices.Clone(w.at.Again), i, i+1)
	from, first := max(d.From, d.Done), w.firstUnverified()
	var passed compare.Report
	if from < first {
		if err := w.passOver(ctx, &passed, messages.Span{From: from, To: min(d.To, first)}); err != nil {
			w.tell(ctx, repeatCheck, &compare.Report{Behind: true, Skipped: []string{err.Error()}}, from, first, idle)
			return idle
		}
		from = first
	}
	rep, to := &compare.Report{Behind: true}, min(d.To, from+w.againWindow().Milliseconds())
	how := compare.AgainPass
	if !d.Open {
		how = compare.LatePass
	}
	if from < to {
		rep = w.detect(ctx, from, to, how)
		w.recent.againStride = time.Duration(float64(to-from) * float64(time.Millisecond) * float64(againLook) / float64(time.Since(begun)+1))
	}
	rep.PassedOver, rep.Findings = passed.PassedOver, append(rep.Findings, passed.Findings...)
	switch d.Left.Join(rep.Unjudged()); {
	case len(rep.Skipped) > 0:
		d.Next = time.Now().Add(w.retryAfter()).UnixMilli()
		next.due(d)
	case to < d.To:
		d.Done = to
		next.due(d)
	case d.Left.To > first:
		next.later(d.Left)
	}
	saved := w.save(ctx, rep, next)
	rest := w.restAfter(rep, begun)
	if !saved {
		rest = max(rest, idle)
	}
	w.tell(ctx, repeatCheck, rep, from, to, rest)
	return rest
}

// second goes on with the second pass, from the checkpoint back to what is not kept whole any more: what was damaged lately, as a
// database that was set back to its last backup, is found first. A look has as much time of transactions as takes secondLook.
func (w *Scheduler) second(ctx context.Context) time.Duration {
	begun := time.Now()
	next, end := w.at, w.first()
	if w.kept == 0 {
		end = w.From
	}
	if next.Second <= end {
		if begun.UnixMilli()-next.Began < max(passRest, w.Interval).Milliseconds() || next.To <= end {
			return 0
		}
		next.Second, next.Began = next.To, begun.UnixMilli()
	}
	from, to := w.secondFrom(ctx, messages.Span{From: end, To: next.Second}), next.Second
	rep := w.detect(ctx, from, to, compare.SecondPass)
	if took := time.Since(begun) - rep.Slept(); took > secondLook {
		w.stride = max(w.stride/2, strideMin)
	} else if took < secondLook/2 {
		w.stride = max(w.stride, min(2*w.stride, strideMax))
	}
	if next.Second = from; from == end {
		next.Passed = next.Began
		next.PassedMillis = time.Now().UnixMilli() - next.Began
	}
	if len(rep.Skipped) == 0 {
		next.later(rep.Unjudged())
		w.save(ctx, rep, next)
	}
	rest := w.owed(rep, begun)
	if len(rep.Skipped) > 0 && w.KeepUp { // Status shows the failure until the step is repeated.
		rest = min(rest, w.retryAfter())
	}
	w.tell(ctx, secondCheck, rep, from, to, rest)
	return rest
}

// secondFrom returns where the next step of the second pass begins, and shortens the stride to that. No window runs during a step.
func (w *Scheduler) secondFrom(ctx context.Context, left messages.Span) int64 {
	planned := messages.Span{From: max(left.From, left.To-w.stride.Milliseconds()), To: left.To}
	from, answered := w.Scanner.Reach(ctx, planned, secondRows)
	if !answered {
		from = max(from, left.To-w.Window.Milliseconds())
	}
	if from > planned.From {
		w.stride = max(time.Duration(left.To-from)*time.Millisecond, strideMin)
	}
	return from
}

// notePassedOver says that nobody looks at a time any more.
func notePassedOver(rep *compare.Report, s messages.Span) {
	rep.PassedOver = append(rep.PassedOver, fmt.Sprintf("what finished from %s to %s: the regions have only its outcomes by now (--keep-finished), and nobody has compared it",
		time.UnixMilli(s.From).UTC().Format(time.RFC3339), time.UnixMilli(s.To).UTC().Format(time.RFC3339)))
}

// This section lets a watch compare records that are past their retention, in journals that keep them until it has.
// Scans pause while slots move. Without this, an unattended failback could leave a period that only an operator can accept.

// firstUnverified is like first, for transactions that have not been compared yet.
func (w *Scheduler) firstUnverified() int64 {
	if !w.Awaited || w.awaiting == 0 {
		return w.first()
	}
	return min(w.first(), w.awaiting)
}
