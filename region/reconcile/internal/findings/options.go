package findings

import (
	"fmt"
	"slices"
)

// What a person decides of a finding that has no authority.
const (
	// Accept: it stays as it is.
	Accept = "accept"
	// Confirm and Cancel: the branch is ended so at its participant.
	Confirm = "confirm"
	Cancel  = "cancel"
	// Again: the repair that was refused, or has failed too often, is tried once more.
	Again = "again"
)

// Decision is what a person decided of a quarantined finding.
type Decision struct {
	What   string `json:"what"` // accept, confirm, cancel or again
	Reason string `json:"reason"`
	Who    string `json:"who"`
	At     int64  `json:"at"` // unix ms
}

// Options are what a person may decide of a finding; none where it is not quarantined.
func (f *Finding) Options() []string {
	switch {
	case f.Rest != "" && f.Stands(): // the others are decided when they are listed
		return []string{Accept}
	case f.Status != Quarantined:
		return nil
	case f.Repair != "" && Decided(f) == "":
		return []string{Accept, Again}
	case f.Repair != "":
		return []string{Accept, Again, Decided(f)}
	case f.Class == Unreplicated && IsMend(f.Evidence):
		return []string{Accept, Cancel}
	case f.replacesPlan():
		return []string{Accept, Confirm}
	case WasPosted(f):
		return []string{Accept} // what it moved is evened out by a payment
	case Decided(f) != "":
		return []string{Accept, Decided(f)}
	case f.Class == NeverTried, f.Class == LostConfirm, f.Class == SetBack && f.Branch != "":
		return []string{Accept, Confirm}
	case f.Class == LostCancel && f.Repair == "":
		return []string{Accept, Cancel}
	case f.Unproven && f.lostEffect() != "":
		return []string{Accept, f.lostEffect()}
	case f.Class == PhantomHold:
		return []string{Accept, Cancel} // no barrier knows its try: a confirm would post what nobody has checked
	case (f.Class == TxMissing || f.Class == StatusFlipped) && OfHold(f):
		return []string{Accept, Confirm, Cancel}
	}
	return []string{Accept}
}

// Allows is nil where what is among the finding's Options; else the error names those.
func (f *Finding) Allows(what string) error {
	if !slices.Contains(f.Options(), what) {
		return fmt.Errorf("finding %s of class %s is %s: of %q nothing can be decided; possible: %v", f.ID, f.Class, f.Status, what, f.Options())
	}
	return nil
}

// Alike are the other findings that wait for a person and of which the same can be decided: of the same class at the same participant.
// A database that was set back has one for every branch that is lost; a forged record among them would have money made, and is decided alone.
func (f *Finding) Alike(all []Finding, what string) (out []*Finding) {
	if f.Rest == Open {
		return nil // it stands for what has a repair, and so does one that is left out below
	}
	for i := range all {
		o := &all[i]
		if o.ID != f.ID && !o.Unproven && o.Rest != Open && o.Class == f.Class && o.Region == f.Region && o.Participant == f.Participant && slices.Contains(o.Options(), what) {
			out = append(out, o)
		}
	}
	return out
}
