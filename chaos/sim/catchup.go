package sim

import (
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file models package region/history: a release has only holds, and the replica catches up before it adopts them.

// window is the number of newest ended branches whose postings are copied first. It is small, so that it is often too small.
const window = 1

// prepare runs before a drain, unless a fault is in its way.
func (w *World) prepare(source, target *region, n int) {
	if w.reach(target.at, source.at) && !target.bank.fences[n].home {
		target.bank.catchUp(source.bank, n)
	}
}

// takeOver adopts a release.
func (b *bank) takeOver(source *bank, n int, epoch slot.Epoch, holds map[string]barrierRow) {
	if source != b && !b.w.opt.Rules.AdoptAtMark {
		b.diverge(source, n)
		b.catchUp(source, n)
	}
	b.adopt(n, epoch, holds)
	b.repeatTries(source, n)
}

// diverge makes some replicas differ: an account gets another balance than the same postings gave it at its home.
func (b *bank) diverge(source *bank, n int) {
	if name := accountNames()[n*accountsPerSlot]; b.w.now%3 == 0 && slices.Equal(b.postings(name), source.postings(name)) {
		b.accounts[name].posted += 7
		b.w.say("%s bank: %s differs from its home", b.r.name, name)
	}
}

func (b *bank) catchUp(source *bank, n int) {
	rules := b.w.opt.Rules
	b.copyEnded(source, n, b.copied[source.r.at][n], len(source.ended)-window)
	for _, name := range accountNames()[n*accountsPerSlot:][:accountsPerSlot] {
		same := func() bool { return slices.Equal(b.postings(name), source.postings(name)) }
		if !same() && !rules.SkipDigest {
			b.copyEnded(source, n, 0, 0)
		}
		if same() && !rules.TrustState {
			b.accounts[name].posted = source.accounts[name].posted
		}
	}
}

// copyEnded copies a slot's branches from a position of the source's list on, but no posting before postingsFrom.
func (b *bank) copyEnded(source *bank, n, from, postingsFrom int) {
	for i := from; i < len(source.ended); i++ {
		switch row := source.rows[source.ended[i]]; {
		case row == nil || slot.Of(row.account) != n:
		case row.state == rowConfirmed && row.replaced && b.w.opt.Rules.CopyRowsOnly:
		case row.state == rowConfirmed && i >= postingsFrom:
			b.confirm(row.gid, row.branch, row.account, row.amount)
		case row.state != rowConfirmed && !b.w.opt.Rules.ForgetCancels:
			b.cancel(row.gid, row.branch, row.account, row.amount)
		}
	}
	b.copied[source.r.at][n] = len(source.ended)
}

// postings stands for an account's sum of fingerprints.
func (b *bank) postings(name string) (keys []string) {
	for key, row := range b.rows {
		if row.account == name && row.state == rowConfirmed {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// repeatTries sends the new home a late try of every branch that has ended in the old one. None may take effect.
func (b *bank) repeatTries(source *bank, n int) {
	for _, key := range source.ended {
		row := source.rows[key]
		if row == nil || slot.Of(row.account) != n {
			continue
		}
		b.try(&engine.Call{Gid: row.gid, Branch: row.branch, Account: row.account, AccountSlot: n}, b.rows[key], row.amount)
		if here := b.rows[key]; here != nil && here.state == rowTried {
			b.w.fail("%s has ended in %s, and its late try took effect in %s (G5)", key, source.r.name, b.r.name)
		}
	}
}
