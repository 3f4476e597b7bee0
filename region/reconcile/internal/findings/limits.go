package findings

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This section keeps findings from filling the arbiter, which payments of global durability need. A database that was set back has lost every
// branch of hours: so many stand one by one, and one more finding stands for the rest, with the time in which that finished. The next are listed
// when those are repaired or decided. Of records far more are listed, the oldest first: each continues what another has, and they are put back together.

// ListedMax is how many findings of a class at a participant are listed that have a repair, and how many that wait for a person; tests make it
// small.
var ListedMax = 2000

// RecordsMax and RecordsBytes are the same for findings that put a record back: each has it whole.
var RecordsMax, RecordsBytes = 20_000, 64 << 20

// endedKept and endedMax limit the age and the number of stored findings that were repaired. The audit log has them all.
const endedKept, endedMax = 30 * 24 * time.Hour, 5000

// Kin are findings that are counted together.
type Kin struct {
	class               Class
	region, participant string
	status              Status // Open with a repair, Quarantined without
}

func KinOf(f *Finding) Kin {
	k := Kin{f.Class, f.Region, f.Participant, Open}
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
	room, there := map[Kin]int{}, map[string]bool{}
	rest, more := map[Kin]*Finding{}, map[Kin]*Finding{}
	left := func(f *Finding, at int64) {
		k := KinOf(f)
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
		case OfRecord(f) && f.Stands() && f.beyond(last):
			later = append(later, f)
		case f.Rest != "" && f.Stands() && !Outlived(f):
			rest[KinOf(f)] = f
		case f.Rest == "" && f.Status != Repaired:
			there[f.ID] = true
			if f.Stands() && !OfRecord(f) {
				room[KinOf(f)]++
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
		Identify(f)
		k := KinOf(f)
		switch {
		case there[f.ID]:
			out = append(out, *f)
			continue
		case waived(f):
			continue
		case OfRecord(f) && !f.beyond(last):
			there[f.ID] = true
			out = append(out, *f)
			continue
		case !OfRecord(f) && room[k] < ListedMax:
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
	accepted := map[Kin][]messages.Span{}
	for i := range known {
		if f := &known[i]; f.Rest != "" && f.Status == Accepted {
			accepted[KinOf(f)] = append(accepted[KinOf(f)], f.Of)
		}
	}
	return func(f *Finding) bool {
		at := f.finished()
		return slices.ContainsFunc(accepted[KinOf(f)], func(s messages.Span) bool { return at >= s.From && at < s.To })
	}
}

// lastRecords gives, of findings that put records back and for which there is no room, when the last one finished that is listed: what is
// older is put back first, whenever it is found.
func lastRecords(found, known []Finding, waived func(*Finding) bool) map[Kin]int64 {
	type one struct{ at, bytes int64 }
	all, seen := map[Kin][]one{}, map[string]bool{}
	for _, list := range [][]Finding{known, found} {
		for i := range list {
			f := &list[i]
			Identify(f)
			if OfRecord(f) && (f.Stands() || f.Status == "" && !waived(f)) && !seen[f.ID] {
				seen[f.ID] = true
				all[KinOf(f)] = append(all[KinOf(f)], one{f.finished(), int64(len(f.Evidence))})
			}
		}
	}
	out := map[Kin]int64{}
	for k, of := range all {
		slices.SortFunc(of, func(x, y one) int { return cmp.Compare(x.at, y.at) })
		bytes := int64(0)
		for i, x := range of {
			if bytes += x.bytes; i > 0 && (i == RecordsMax || bytes > int64(RecordsBytes)) {
				out[k] = of[i-1].at
				break
			}
		}
	}
	return out
}

func (f *Finding) beyond(last map[Kin]int64) bool {
	at, full := last[KinOf(f)]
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

// RoomFor gives those that stand for others of which the next can be listed.
func RoomFor(all []Finding) (out []Finding) {
	count, most := map[Kin]int{}, map[Kin]int{}
	for i := range all {
		if f := &all[i]; f.Rest == "" && f.Stands() {
			count[KinOf(f)]++
			if OfRecord(f) {
				most[KinOf(f)] = RecordsMax
			}
		}
	}
	for i := range all {
		if f := &all[i]; f.Rest != "" && f.Status == Open && 2*count[KinOf(f)] <= cmp.Or(most[KinOf(f)], ListedMax) {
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

// MarkListed takes from what a finding stands for the time that was looked at. A watch may have added to it meanwhile.
func MarkListed(ctx context.Context, f *Finding, a *arbiter.Arbiter, done messages.Span, at time.Time) error {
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
	return Put(ctx, f, a)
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

// This section is for findings that were not listed in time: of what has finished before, the regions have only the outcomes by now, and no look
// finds it again. Nobody repairs it, and a person has to know.

const outlivedFacts = "only its outcomes are kept by now"

// Outlived says whether a finding stands for others that nobody can list any more.
func Outlived(f *Finding) bool { return f.Rest != "" && f.Facts == outlivedFacts }

// Outlive has one finding stand for all of f's kin that nobody can list any more, until a person accepts it.
func Outlive(ctx context.Context, f *Finding, a *arbiter.Arbiter, of messages.Span, at time.Time) error {
	all, err := List(ctx, a)
	if err != nil {
		return err
	}
	o := Finding{Class: f.Class, Region: f.Region, Participant: f.Participant, Rest: f.Rest, Facts: outlivedFacts, Status: Quarantined, FoundMillis: at.UnixMilli()}
	for i := range all {
		switch was := &all[i]; {
		case !Outlived(was) || KinOf(was) != KinOf(f):
		case was.Stands():
			o = *was
		case was.Of.From <= of.From: // accepted
			of.From = max(of.From, was.Of.To)
		}
	}
	if of.From >= of.To {
		return nil
	}
	o.Of.Join(of)
	Identify(&o)
	o.Text = fmt.Sprintf("more of class %s of what finished from %s to %s were found and not listed in time: the regions have only its outcomes by now (--keep-finished), and nothing of it is repaired",
		o.Class, time.UnixMilli(o.Of.From).UTC().Format(time.RFC3339), time.UnixMilli(o.Of.To).UTC().Format(time.RFC3339))
	return Put(ctx, &o, a)
}
