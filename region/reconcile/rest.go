package reconcile

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// This file keeps findings from filling the arbiter, which payments of global durability need. A database that was set back has lost every
// branch of hours: so many stand one by one, and one more finding stands for the rest, with the time in which that finished. The next are listed
// when those are repaired or decided. Of records far more are listed, the oldest first: each continues what another has, and they are put back together.

// listedMax is how many findings of a class at a participant are listed that have a repair, and how many that wait for a person; tests make it
// small.
var listedMax = 2000

// recordsMax and recordsBytes are the same for findings that put a record back: each has it whole.
var recordsMax, recordsBytes = 20_000, 64 << 20

// restStep is the period that one scan for unlisted findings covers.
const restStep = 5 * time.Second

// endedKept and endedMax limit the age and the number of stored findings that were repaired. The audit log has them all.
const endedKept, endedMax = 30 * 24 * time.Hour, 5000

// kin are findings that are counted together.
type kin struct {
	class               Class
	region, participant string
	status              Status // Open with a repair, Quarantined without
}

func (f *Finding) KinOf() kin {
	k := kin{f.Class, f.Region, f.Participant, Open}
	if f.Rest != "" {
		k.status = f.Rest
	} else if f.Repair == "" || f.Status == Quarantined {
		k.status = Quarantined
	}
	return k
}

// listed leaves out what is new and for which there is no room, and puts one finding there that stands for it. What a person has accepted
// with such a one stays accepted. Of known it marks what forget is to delete.
func listed(found, known []Finding) []Finding {
	room, there := map[kin]int{}, map[string]bool{}
	rest, more := map[kin]*Finding{}, map[kin]*Finding{}
	left := func(f *Finding, at int64) {
		k := f.KinOf()
		if more[k] == nil {
			more[k] = &Finding{Class: k.class, Region: k.region, Participant: k.participant, Rest: k.status}
			if was := rest[k]; was != nil {
				more[k].ID, more[k].Of = was.ID, was.Of
			}
		}
		if at > 0 {
			more[k].Of.Add(at)
		}
	}
	waived := acceptedWith(known)
	last := lastRecords(found, known, waived)
	var later []*Finding
	for i := range known {
		f := &known[i]
		switch {
		case f.ofRecord() && f.Stands() && f.beyond(last):
			later = append(later, f)
		case f.Rest != "" && f.Stands() && !f.outlived():
			rest[f.KinOf()] = f
		case f.Rest == "" && f.Status != Repaired:
			there[f.ID] = true
			if f.Stands() && !f.ofRecord() {
				room[f.KinOf()]++
			}
		}
	}
	var out []Finding
	for _, f := range later {
		left(f, f.finished())
		f.Status, f.RepairedMillis = Repaired, 0 // forget deletes it: it is found again with the rest
	}
	for i := range found {
		f := &found[i]
		f.identify()
		k := f.KinOf()
		switch {
		case there[f.ID]:
			out = append(out, *f)
			continue
		case waived(f):
			continue
		case f.ofRecord() && !f.beyond(last):
			there[f.ID] = true
			out = append(out, *f)
			continue
		case !f.ofRecord() && room[k] < listedMax:
			there[f.ID] = true
			room[k]++
			out = append(out, *f)
			continue
		}
		left(f, f.finished())
	}
	for _, f := range more {
		f.say()
		out = append(out, *f)
	}
	return out
}

// acceptedWith says whether a new finding is one of those that a person has accepted unlisted.
func acceptedWith(known []Finding) func(*Finding) bool {
	accepted := map[kin][]Span{}
	for i := range known {
		if f := &known[i]; f.Rest != "" && f.Status == Accepted {
			accepted[f.KinOf()] = append(accepted[f.KinOf()], f.Of)
		}
	}
	return func(f *Finding) bool {
		at := f.finished()
		return slices.ContainsFunc(accepted[f.KinOf()], func(s Span) bool { return at >= s.From && at < s.To })
	}
}

// lastRecords gives, of findings that put records back and for which there is no room, when the last one finished that is listed: what is
// older is put back first, whenever it is found.
func lastRecords(found, known []Finding, waived func(*Finding) bool) map[kin]int64 {
	type one struct{ at, bytes int64 }
	all, seen := map[kin][]one{}, map[string]bool{}
	for _, list := range [][]Finding{known, found} {
		for i := range list {
			f := &list[i]
			f.identify()
			if f.ofRecord() && (f.Stands() || f.Status == "" && !waived(f)) && !seen[f.ID] {
				seen[f.ID] = true
				all[f.KinOf()] = append(all[f.KinOf()], one{f.finished(), int64(len(f.Evidence))})
			}
		}
	}
	out := map[kin]int64{}
	for k, of := range all {
		slices.SortFunc(of, func(x, y one) int { return cmp.Compare(x.at, y.at) })
		bytes := int64(0)
		for i, x := range of {
			if bytes += x.bytes; i > 0 && (i == recordsMax || bytes > int64(recordsBytes)) {
				out[k] = of[i-1].at
				break
			}
		}
	}
	return out
}

func (f *Finding) beyond(last map[kin]int64) bool {
	at, full := last[f.KinOf()]
	return full && f.finished() > at
}

// finished is when the transaction finished whose record a finding puts back.
func (f *Finding) finished() int64 {
	var row struct{ FinishedAt int64 }
	if f.Scan.At == 0 && json.Unmarshal(f.Evidence, &row) == nil {
		return row.FinishedAt
	}
	return f.Scan.At
}

// roomFor gives those that stand for others of which the next can be listed.
func roomFor(all []Finding) (out []Finding) {
	count, most := map[kin]int{}, map[kin]int{}
	for i := range all {
		if f := &all[i]; f.Rest == "" && f.Stands() {
			count[f.KinOf()]++
			if f.ofRecord() {
				most[f.KinOf()] = recordsMax
			}
		}
	}
	for i := range all {
		if f := &all[i]; f.Rest != "" && f.Status == Open && 2*count[f.KinOf()] <= cmp.Or(most[f.KinOf()], listedMax) {
			out = append(out, *f)
		}
	}
	return out
}

// say says what a finding stands for.
func (f *Finding) say() {
	f.Repair = "list the next ones"
	f.Text = fmt.Sprintf("more of class %s than those that are listed", f.Class)
	if f.Of.To > 0 {
		f.Text += fmt.Sprintf(", of what finished from %s to %s", time.UnixMilli(f.Of.From).UTC().Format(time.RFC3339), time.UnixMilli(f.Of.To).UTC().Format(time.RFC3339))
	}
}

// Next lists the findings that f stands for, as far as there is room: those that are listed are repaired or decided first. It says whether there
// are new ones. What is of no time is found again by the next look, or check of whole books.
func (r *Repairer) Next(ctx context.Context, a *arbiter.Arbiter, f *Finding, at time.Time) (bool, error) {
	fresh, done := false, Span{From: f.Of.From, To: f.Of.From}
	if f.Of.To > 0 {
		whole, err := r.WholeFrom(ctx)
		if err != nil {
			return false, err
		}
		if done.To = min(max(whole, f.Of.From), f.Of.To); done.To > done.From {
			if err := f.outlive(ctx, a, done, at); err != nil {
				return false, err
			}
		}
	}
	for done.To < f.Of.To {
		to := min(done.To+restStep.Milliseconds(), f.Of.To)
		found, err := r.Rescan(ctx, done.To, to)
		if err != nil {
			return fresh, err
		}
		if found, err = Save(ctx, a, found, at); err != nil {
			return fresh, err
		}
		full := false
		for i := range found {
			o := &found[i]
			full = full || o.ID == f.ID
			fresh = fresh || o.Rest == "" && o.KinOf() == f.KinOf() && o.FoundMillis == at.UnixMilli()
		}
		if full { // the rest of this time is still left
			break
		}
		done.To = to
	}
	return fresh, f.MarkListed(ctx, a, done, at)
}

// NextAlike lists the next findings of which the same can be decided as of f, when those that are listed are decided; none where there are no
// more, or no room.
func (r *Repairer) NextAlike(ctx context.Context, a *arbiter.Arbiter, f *Finding, what string, at time.Time) ([]*Finding, error) {
	all, err := List(ctx, a)
	if err != nil {
		return nil, err
	}
	for i := range all {
		rest := &all[i]
		if rest.Rest != Quarantined || !rest.Stands() || rest.outlived() || rest.Class != f.Class || rest.Region != f.Region || rest.Participant != f.Participant {
			continue
		}
		fresh, err := r.Next(ctx, a, rest, at)
		if err != nil || !fresh {
			return nil, err
		}
		if all, err = List(ctx, a); err != nil {
			return nil, err
		}
		return f.Alike(all, what), nil
	}
	return nil, nil
}

// MarkListed takes from what a finding stands for the time that was looked at. A watch may have added to it meanwhile.
func (f *Finding) MarkListed(ctx context.Context, a *arbiter.Arbiter, done Span, at time.Time) error {
	row, err := a.Get(ctx, driftTable, f.ID)
	if err != nil {
		return err
	}
	var now Finding
	if err := now.decode(row.Value); err != nil {
		return fmt.Errorf("finding %s: %w", f.ID, err)
	}
	if now.rev = row.Rev; !now.Stands() {
		*f = now // a person has accepted it
		return nil
	}
	if now.Of = now.Of.Without(done); now.Of.To > 0 {
		now.Outcome = "those that are listed come first"
		now.say()
	} else {
		now.Of = f.Of
		now.Status, now.RepairedMillis, now.Outcome = Repaired, at.UnixMilli(), "all of them are listed, or found by the next look"
	}
	*f = now
	return f.put(ctx, a)
}

// forget deletes findings that were repaired long ago, and the oldest where there are many.
func forget(ctx context.Context, a *arbiter.Arbiter, known, found []Finding, at time.Time) error {
	again := map[string]bool{}
	for i := range found {
		again[found[i].ID] = true
	}
	var ended []*Finding
	for i := range known {
		if f := &known[i]; f.Status == Repaired && !again[f.ID] {
			ended = append(ended, f)
		}
	}
	slices.SortFunc(ended, func(x, y *Finding) int { return cmp.Compare(y.RepairedMillis, x.RepairedMillis) })
	for i, f := range ended {
		if i < endedMax && f.RepairedMillis >= at.Add(-endedKept).UnixMilli() {
			continue
		}
		if err := a.Delete(ctx, driftTable, f.ID, f.rev); err != nil && !errors.Is(err, arbiter.ErrChanged) {
			return err
		}
	}
	return nil
}
