package dayend

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

const (
	// minClockTolerance keeps a short straddle from making ordinary latency look like a wrong time zone.
	minClockTolerance = 15 * time.Minute
	// cutOffRun is how many missing payments at one end of the day suggest a partial export.
	cutOffRun = 3
)

// evidence is what a comparison shows about whether the statement is complete and belongs to this day and account.
type evidence struct {
	inside, outside int64 // payment lines dated within and outside the day
	example         record
	earliest        int64 // of the lines within the day
	latest          int64
	matched         int64 // pairs whose payment is from this day
	shifted         int64 // of those, pairs whose two times are far apart
}

func (c *comparer) clockTolerance() int64 { return max(c.straddle, minClockTolerance.Milliseconds()) }

// observe records the evidence in the current key's rows. Call it before judge, which takes rows out of the suspense pool.
func (c *comparer) observe() {
	if c.of.kind == channelfile.Funds {
		return
	}
	var ours *record
	if c.o.n > 0 {
		ours = &c.o.rows[0]
	}
	e, tolerance := &c.evidence, c.clockTolerance()
	for i := range c.t.n {
		line := &c.t.rows[i]
		if line.pooled != nil || line.state != channelfile.Paid {
			continue
		}
		expected := ours != nil && ours.pooled != nil // carried over from an earlier day
		switch {
		case line.at >= c.from-tolerance && line.at < c.to+tolerance:
			if e.inside++; e.inside == 1 {
				e.earliest = line.at
			}
			e.earliest, e.latest = min(e.earliest, line.at), max(e.latest, line.at)
		case line.at < c.from && c.statesCut: // a late line: the file itself says where its day ends
		case !expected && !c.refund(line): // a refund line may carry the time of its payment
			e.outside++
			e.example = *line
		}
		if ours != nil && !expected && ours.amount == line.amount {
			e.matched++
			if c.of.kind == channelfile.Business && max(ours.at-line.at, line.at-ours.at) > max(tolerance, c.tolerance) { // a bank books when it likes
				e.shifted++
			}
		}
	}
}

func (c *comparer) describeOutside() string {
	utc := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
	e := &c.evidence
	return fmt.Sprintf("%d of %d lines are dated outside the day %s to %s (line %d: %s)", e.outside, e.outside+e.inside, utc(c.from), utc(c.to), e.example.line, utc(e.example.at))
}

// wrongDay refuses a statement that has no line of its own day. Late lines alone are accepted if nothing else is amiss.
func (c *comparer) wrongDay() error {
	e := &c.evidence
	if e.inside > 0 || e.outside == 0 || e.example.at < c.from && !c.first && c.longs == 0 {
		return nil
	}
	return &NotReadyError{Field: FieldLong, Stuck: true, Text: fmt.Sprintf("%s: %s. The file is from another day, or the mapping's zone or day_cut is wrong. "+
		"Nothing was refunded or recorded", c.of, c.describeOutside())}
}

// misplaced explains why the statement's day seems to differ from ours, or returns "".
func (c *comparer) misplaced() string {
	switch e := &c.evidence; {
	case e.outside > 0:
		return c.describeOutside() + ", so check zone and day_cut"
	case 2*e.shifted > e.matched:
		return fmt.Sprintf("%d of %d matched lines are more than %s from our times, so check the time zones", e.shifted, e.matched, time.Duration(c.clockTolerance())*time.Millisecond)
	}
	return ""
}

// unproven explains why the statement does not prove that a payment is missing, or returns "".
// confirmed means that an operator has vouched for the file by setting the limit of differences.
func (c *comparer) unproven(m *channelfile.Mapping, confirmed bool) string {
	if warnings := m.Warnings(); len(warnings) > 0 {
		return strings.Join(warnings, "; ")
	}
	e := &c.evidence
	var unknown, before, within, after int64
	for i := range c.res.Findings {
		switch f := &c.res.Findings[i]; {
		case f.Class == Short && f.Theirs.Day == "", f.Class == Unreferenced, f.Class == Adjustment:
			unknown++
		case f.Class != Long || f.Status != StatusDue || f.Ours.AtMS < c.from || e.inside == 0:
		case f.Ours.AtMS < e.earliest-time.Minute.Milliseconds():
			before++
		case f.Ours.AtMS > e.latest+time.Minute.Milliseconds():
			after++
		default:
			within++
		}
	}
	switch {
	case c.misplaced() != "":
		return c.misplaced()
	case confirmed:
		return ""
	case e.inside == 0 && !m.Says("day") && !m.Says("cut"):
		return "nothing in the file shows that it is from this day"
	case unknown > 3*c.res.Matched && m.Signature.Type == "none":
		return "too little in the file shows that it is from our account"
	case max(before, after) >= max(cutOffRun, 3*within):
		return "the file lacks the first or last payments of the day, so it may be a partial export"
	}
	return ""
}

// holdUnproven turns the refunds that are due into cases if the statement does not justify them.
func (c *comparer) holdUnproven(m *channelfile.Mapping, confirmed bool) {
	reason := c.unproven(m, confirmed)
	if reason == "" {
		return
	}
	for i := range c.res.Findings {
		if f := &c.res.Findings[i]; f.Class == Long && f.Status == StatusDue {
			f.Status, f.Text = StatusOpen, f.Text+"; "+notRefunded+reason
		}
	}
}

const notRefunded = "not refunded automatically: "
