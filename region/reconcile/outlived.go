package reconcile

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// This file is for findings that were not listed in time: of what has finished before, the regions have only the outcomes by now, and no look
// finds it again. Nobody repairs it, and a person has to know.

const outlivedFacts = "only its outcomes are kept by now"

// outlived says whether a finding stands for others that nobody can list any more.
func (f *Finding) outlived() bool { return f.Rest != "" && f.Facts == outlivedFacts }

// outlive has one finding stand for all of f's kin that nobody can list any more, until a person accepts it.
func (f *Finding) outlive(ctx context.Context, a *arbiter.Arbiter, of Span, at time.Time) error {
	all, err := List(ctx, a)
	if err != nil {
		return err
	}
	o := Finding{Class: f.Class, Region: f.Region, Participant: f.Participant, Rest: f.Rest, Facts: outlivedFacts, Status: Quarantined, FoundMillis: at.UnixMilli()}
	for i := range all {
		switch was := &all[i]; {
		case !was.outlived() || was.KinOf() != f.KinOf():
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
	o.identify()
	o.Text = fmt.Sprintf("more of class %s of what finished from %s to %s were found and not listed in time: the regions have only its outcomes by now (--keep-finished), and nothing of it is repaired",
		o.Class, time.UnixMilli(o.Of.From).UTC().Format(time.RFC3339), time.UnixMilli(o.Of.To).UTC().Format(time.RFC3339))
	return o.put(ctx, a)
}
