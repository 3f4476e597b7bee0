package core

import "cmp"

// This file has the account that keeps a payer's recent payments at a merchant, for the risk rules.

// BranchUses names WriteUses.
const BranchUses = "uses/write"

// Uses is one version of a history. Package risk encodes Data.
type Uses struct {
	Version int64  `json:"version"`
	Data    string `json:"data"`
}

// History returns the account's Uses, or version 0.
func (a Account) History() Uses { return *cmp.Or(a.Uses, &Uses{}) }

// WriteUses commutes: the greatest version and data win.
var WriteUses = locking(func(a Account, p Posting) error {
	if p.Uses == nil || a.Holds > 0 || p.Uses.Version != a.History().Version+1 {
		return ErrBusy
	}
	return nil
}, func(a *Account, p Posting) {
	if old := a.History(); cmp.Or(cmp.Compare(p.Uses.Version, old.Version), cmp.Compare(p.Uses.Data, old.Data)) > 0 {
		a.Uses = p.Uses
	}
})
