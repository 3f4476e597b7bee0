package findings

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/mutant"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

const driftTable = "drift"

// findingPurpose is part of the stored format. Findings are encrypted because their evidence contains payloads.
const findingPurpose = "finding"

// evidenceMax bounds what of a finding's evidence is kept: the arbiter takes 1.5 MiB at once, and payloads of 900 KiB come to 1.2 as text.
const evidenceMax = 1_400_000

// fit leaves out evidence that the arbiter would not take: the finding is known, and a person's.
func (f *Finding) fit() {
	if c := f.Comparison; c != nil && len(c.Actual)+len(c.Expected) > 32<<10 {
		f.Comparison = nil
	}
	if n := len(f.Evidence); n > evidenceMax {
		f.Evidence, f.Repair, f.Text = nil, "", fmt.Sprintf("%s; its evidence has %d bytes, which is too much to be kept", f.Text, n)
	}
}

// saveAttempts limits how often Save starts again because another scan stored the same findings.
const saveAttempts = 5

// Save stores findings. A known finding keeps the time at which it was first found, and a repaired one is opened again.
// If another writer changes a finding at the same time, Save merges with that change.
func Save(ctx context.Context, a *arbiter.Arbiter, found []Finding, at time.Time) (saved []Finding, err error) {
	for range saveAttempts {
		if saved, err = SaveOnce(ctx, a, found, at); !errors.Is(err, arbiter.ErrChanged) {
			break
		}
	}
	return saved, err
}

// SaveOnce stores every finding that no other writer changes meanwhile. Its error names the others.
func SaveOnce(ctx context.Context, a *arbiter.Arbiter, found []Finding, at time.Time) ([]Finding, error) {
	found = kept(found)
	known, err := List(ctx, a)
	if err != nil {
		return nil, err
	}
	stillSetBack(found, known)
	found = listed(found, known)
	by := map[string]Finding{}
	for _, f := range known {
		by[f.ID] = f
	}
	var changed []error
	for i := range found {
		f := &found[i]
		Identify(f)
		f.refuseWrongSource(known)
		f.fit()
		f.FoundMillis, f.Status = at.UnixMilli(), Open
		if f.Repair == "" {
			f.Status = Quarantined
		}
		if was, ok := by[f.ID]; ok {
			f.rev = was.rev
			if was.Status != Repaired {
				f.FoundMillis = was.FoundMillis
			}
			f.extendPeriod(&was)
			f.goesOn(&was)
			if alike(f, &was) {
				continue
			}
		}
		if err := Put(ctx, f, a); errors.Is(err, arbiter.ErrChanged) {
			changed = append(changed, err)
		} else if err != nil {
			return nil, err
		}
	}
	return found, errors.Join(append(changed, forget(ctx, a, known, found, at))...)
}

// goesOn takes over what was made of a finding, as long as its facts are the same: others are to be decided anew.
func (f *Finding) goesOn(was *Finding) {
	if f.withinAccepted(was) {
		f.Facts = was.Facts
	}
	if FactsOf(was) != FactsOf(f) && (was.Facts != "" || was.Text != f.Text) { // one of an earlier version has its text alone
		return
	}
	switch {
	case was.Status == Accepted:
		f.Status, f.Outcome, f.Decision = was.Status, was.Outcome, was.Decision
	case was.Status != Repaired && alike(was.Evidence, f.Evidence):
		f.Outcome, f.Refused, f.Failed, f.Decision = was.Outcome, was.Refused, was.Failed, was.Decision
		if GivenUp(f) {
			f.Status = Quarantined
		}
	}
}

// alike says whether two values are stored alike.
func alike(a, b any) bool {
	x, err := json.Marshal(a)
	y, err2 := json.Marshal(b)
	return err == nil && err2 == nil && bytes.Equal(x, y)
}

func Put(ctx context.Context, f *Finding, a *arbiter.Arbiter) error {
	value, err := json.Marshal(f)
	if err == nil {
		value, err = record.Encrypt(findingPurpose, value)
	}
	if err != nil {
		return err
	}
	rev, err := a.Put(ctx, driftTable, arbiter.Row{Key: f.ID, Value: value, Rev: f.rev})
	if errors.Is(err, arbiter.ErrChanged) {
		return fmt.Errorf("finding %s was changed by another run: %w", f.ID, err)
	}
	f.rev = rev
	return err
}

// decode reads what put stored.
func (f *Finding) decode(stored []byte) error {
	value, err := record.Decrypt(findingPurpose, stored)
	if err != nil {
		return err
	}
	return json.Unmarshal(value, f)
}

// WatchFindings calls changed at once, and after the findings have changed, until ctx ends.
func WatchFindings(ctx context.Context, a *arbiter.Arbiter, changed func()) {
	a.Watch(ctx, driftTable, changed)
}

// List reads all findings.
func List(ctx context.Context, a *arbiter.Arbiter) ([]Finding, error) {
	rows, err := a.List(ctx, driftTable, "")
	if err != nil {
		return nil, err
	}
	out := make([]Finding, len(rows))
	for i, row := range rows {
		if err := out[i].decode(row.Value); err != nil {
			return nil, fmt.Errorf("finding %s: %w", row.Key, err)
		}
		out[i].rev = row.Rev
	}
	return out, nil
}

// kept are the findings that are kept: all of them, but in a build that is broken on purpose (package mutant).
func kept(found []Finding) []Finding {
	if !mutant.On(mutant.QuarantineDropped) {
		return found
	}
	return slices.DeleteFunc(found, func(f Finding) bool { return f.Repair == "" })
}

// repairMargin covers the duration of a repair, whose recorded time is its start.
const repairMargin = 10 * time.Second

// WithoutRepaired drops the findings that were repaired while a background scan ran. The scan may have read the records before the repair,
// and would open them again. If the drift is still there, a later scan reports it.
func WithoutRepaired(ctx context.Context, a *arbiter.Arbiter, found []Finding, began time.Time) ([]Finding, error) {
	if len(found) == 0 {
		return found, nil
	}
	known, err := List(ctx, a)
	repaired := map[string]bool{}
	for _, f := range known {
		repaired[f.ID] = f.Status == Repaired && f.RepairedMillis >= began.Add(-repairMargin).UnixMilli()
	}
	return slices.DeleteFunc(found, func(f Finding) bool {
		Identify(&f)
		return repaired[f.ID]
	}), err
}

// PutRepaired records a repair, also if a scan has rewritten the finding meanwhile. It never replaces an operator's decision.
func PutRepaired(ctx context.Context, f *Finding, a *arbiter.Arbiter) error {
	conflict := Put(ctx, f, a)
	if !errors.Is(conflict, arbiter.ErrChanged) {
		return conflict
	}
	row, err := a.Get(ctx, driftTable, f.ID)
	var now Finding
	if err == nil {
		err = now.decode(row.Value)
	}
	switch {
	case err != nil:
		return errors.Join(conflict, err)
	case !now.Stands():
		return nil
	case now.Status != Open:
		return conflict
	}
	f.rev = row.Rev
	return Put(ctx, f, a)
}

// CloseJournalSetBack closes the findings that a region's journal was restored from a backup (D21). A scan cannot tell whether
// the journal has every event again, so the caller must have checked that against the region's etcd.
func CloseJournalSetBack(ctx context.Context, a *arbiter.Arbiter, region string, at time.Time) error {
	all, err := List(ctx, a)
	if err != nil {
		return err
	}
	for i := range all {
		f := &all[i]
		if f.Class != SetBack || f.Participant != "" || f.Region != region || !f.Stands() {
			continue
		}
		f.Status = Repaired
		f.Outcome = "the journal was restored by lockstep region recover"
		f.RepairedMillis = at.UnixMilli()
		if err := Put(ctx, f, a); err != nil {
			return fmt.Errorf("close finding %s: %w", f.ID, err)
		}
	}
	return nil
}

// withinAccepted reports whether an equation's excess is at most the accepted one. Under load, each scan proves another part of it.
func (f *Finding) withinAccepted(was *Finding) bool {
	if f.Class != Invariant || was.Status != Accepted {
		return false
	}
	now, nowErr := strconv.ParseInt(f.Facts, 10, 64)
	accepted, acceptedErr := strconv.ParseInt(was.Facts, 10, 64)
	return nowErr == nil && acceptedErr == nil && now <= accepted
}

func DescribePeriod(f *Finding) {
	instant := func(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }
	f.Text = fmt.Sprintf("transactions that finished between %s and %s expired (--keep-finished) before a scan had compared them", instant(f.Of.From), instant(f.Of.To))
	SetDifferences(f, rowdiff.Of("compared", false, true))
}

// extendPeriod keeps the period of an unresolved finding that f replaces.
func (f *Finding) extendPeriod(was *Finding) {
	if f.Class == NotCompared && f.Rest == "" && f.Of.To > 0 && was.Stands() {
		f.Of.Join(was.Of)
		DescribePeriod(f)
	}
}

// maxRefusals is how often a repair is refused on the same facts before it waits for a person. The first may be of what moved between
// the look and the repair.
const maxRefusals = 2

// MaxFailures is how often a repair fails on the same facts before it waits for a person: a participant whose database is away fails too.
// Drift watch makes so many tries in some three hours.
const MaxFailures = 12

// GivenUp says whether a finding's repair was refused or has failed too often on the same facts.
func GivenUp(f *Finding) bool { return f.Refused >= maxRefusals || f.Failed >= MaxFailures }

// refuseWrongSource removes a repair whose source has an unresolved finding of its own about the account's record.
//
// A replica that differs from its home gets a finding. A failover then makes it the home, and a scan finds the right copy to differ.
// The first finding therefore stays until both agree, and while it does, the second has no automatic repair.
func (f *Finding) refuseWrongSource(known []Finding) {
	from := ImportsFrom(f)
	if from == "" {
		return
	}
	i := slices.IndexFunc(known, func(other Finding) bool {
		return other.Stands() && other.Region == from && other.Participant == f.Participant && other.Account == f.Account && ImportsFrom(&other) != ""
	})
	if i < 0 {
		return
	}
	f.Text += fmt.Sprintf("; the copy in %s was already known to be wrong (finding %s), so a person must choose", from, known[i].ID)
	f.Repair = ""
	f.Evidence = nil
}

// MarkSetBack makes a missing effect part of a database that was set back. Of the own accounts nothing is repaired without a person.
func MarkSetBack(f *Finding, others string) {
	own := f.Class == NeverTried
	f.Class = SetBack
	f.Text = fmt.Sprintf("the decision is commit, and %s in %s has no trace of it, nor of %s: its database was set back", f.Participant, f.Region, others)
	f.Facts = setBackFacts // how many are gone, and from when to when, changes as others are repaired
	if own {
		f.Text += "; it was done for the region's own account, whose home must be asked whether it can be done again"
	}
	if f.Unproven {
		f.Text += unprovenText
	}
}

const setBackFacts = "nothing of it is there since its database was set back"

// stillSetBack gives what was found as part of a database that was set back the name under which it is known: when most of it is
// repaired, or lies in an earlier window, the rest looks like single effects that are missing. So does what is not listed, when some seconds of
// it are looked at.
func stillSetBack(found, known []Finding) {
	type key struct{ region, participant, gid, branch string }
	was, unlisted := map[key]*Finding{}, map[messages.Place][]messages.Span{}
	for i := range known {
		switch f := &known[i]; {
		case f.Class != SetBack || f.Status == Repaired:
		case f.Rest != "":
			at := messages.Place{Region: f.Region, Participant: f.Participant}
			unlisted[at] = append(unlisted[at], f.Of)
		case f.Branch != "":
			was[key{f.Region, f.Participant, f.Gid, f.Branch}] = f
		}
	}
	for i := range found {
		f := &found[i]
		if f.Class != NeverTried && f.Class != LostConfirm {
			continue
		}
		if w := was[key{f.Region, f.Participant, f.Gid, f.Branch}]; w != nil {
			f.Class, f.Text, f.Facts = SetBack, strings.TrimSuffix(w.Text, unprovenText), setBackFacts
			if f.Unproven {
				f.Text += unprovenText
			}
		} else if f.Scan.Absent && slices.ContainsFunc(unlisted[messages.Place{Region: f.Region, Participant: f.Participant}], func(s messages.Span) bool { return f.Scan.At >= s.From && f.Scan.At < s.To }) {
			MarkSetBack(f, "many that finished about then")
		}
	}
}
