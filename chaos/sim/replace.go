package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file models format 4 of package replicated, in which a posted branch has an entry and an outcome line, but no barrier rows.
// bank.rows remains the truth that the checks read. The participant may act only on what a branch's form says is stored.

// form says how a branch is stored.
type form struct {
	// replaced is set by a try or an apply after the region's switch. Adoption and catch-up write ordinary rows.
	replaced bool
	// lost is LostEntry or LostOutcome until the loss is repaired.
	lost Kind
}

// formatFaults has its own random numbers, so that it does not change the other faults of a seed.
func formatFaults(seed uint64) (s Script) {
	rng := rand.New(rand.NewPCG(seed, 7))
	for region := range regionsCount {
		s = append(s, Fault{Kind: Switch, At: max(0, rng.Int64N(loadMillis+4000)-4000), Region: region})
	}
	for _, kind := range []Kind{LostEntry, LostOutcome} {
		if rng.IntN(2) == 0 {
			s = append(s, Fault{Kind: kind, At: rng.Int64N(loadMillis), For: 100 + rng.Int64N(3000), Region: rng.IntN(regionsCount)})
		}
	}
	return s
}

// hasOutcome reports whether the barrier finds a posted branch's confirm, as a row or as a line.
func (row *barrierRow) hasOutcome() bool { return row.lost != LostOutcome }

// stopsCancel reports whether a cancel finds that its branch is posted. It would otherwise count as an empty cancel.
// It reads the entry and the outcome, of which at most one is lost.
func (b *bank) stopsCancel(row *barrierRow) bool {
	return !row.replaced || !b.w.opt.Rules.CancelIgnoresOutcome
}

// switchFormat also repeats the calls of the newest posting from before the switch.
func (b *bank) switchFormat() {
	b.replaces = true
	if row := b.newestPosting(false); row != nil {
		b.repeatCalls(row)
	}
}

// loseRow takes the entry or the outcome of the newest replaced posting. Its calls are repeated before drift repair restores it.
func (b *bank) loseRow(f Fault) {
	row := b.newestPosting(true)
	if row == nil {
		return
	}
	row.lost = f.Kind
	b.w.after(f.For, func() {
		b.repeatCalls(row)
		row.form = form{replaced: f.Kind == LostEntry} // The repair of an outcome writes an ordinary row.
	})
}

func (b *bank) newestPosting(replaced bool) *barrierRow {
	for _, key := range slices.Backward(b.ended) {
		if row := b.rows[key]; row != nil && row.state == rowConfirmed && row.form == (form{replaced: replaced}) {
			return row
		}
	}
	return nil
}

// repeatCalls sends a posted branch a late try, another apply and a stray cancel. None may take effect.
func (b *bank) repeatCalls(row *barrierRow) {
	key, a := rowKey(row.gid, row.branch), b.accounts[row.account]
	before := *a
	b.try(&engine.Call{Gid: row.gid, Branch: row.branch, Account: row.account, AccountSlot: slot.Of(row.account)}, row, row.amount)
	b.postOne(row.gid, row.branch, row.account, row.amount)
	if *a != before || b.rows[key] != row {
		b.w.fail("%s at %s: a repeat of a posted branch took effect (G5)", key, b.r.name)
	}
	if !b.stopsCancel(row) {
		b.w.fail("%s at %s: the cancel of a posted branch succeeded (G5)", key, b.r.name)
	}
}
