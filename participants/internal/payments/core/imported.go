package core

// BranchImport names ImportState.
const BranchImport = "import"

// ImportState fills an unused account. It adds to counters and sets, so it commutes with the branches that follow it.
var ImportState = locking(func(a Account, p Posting) error {
	if p.State == nil || !a.Unused() {
		return errAccountExists
	}
	return nil
}, func(a *Account, p Posting) {
	for _, e := range p.State.Events {
		a.Events = a.Events.With(e)
	}
	a.Deposited += p.State.Deposited
	a.Received += p.State.Received
	a.Spent += p.State.Spent
	a.Points += p.State.Points
})

// Unused reports whether nothing was ever written to the account.
func (a Account) Unused() bool { return string(Encode(a)) == "{}" }
