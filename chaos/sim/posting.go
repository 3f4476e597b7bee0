package sim

import (
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file lets the product's posting.Decide choose what a bank receives from a transaction's record.

// inspect returns what the bank would answer on the route protocol.Inspect.
func (b *bank) inspect(gid txn.Gid, id txn.BranchID) posting.Evidence {
	found := &protocol.Inspected{Ops: map[string]string{}, Books: &protocol.Books{}}
	row := b.rows[rowKey(gid, id)]
	if row == nil {
		return posting.Evidence{Found: found}
	}
	switch row.state {
	case rowTried:
		found.Ops[protocol.OpTry], found.Books.State = protocol.OpTry, protocol.Pending
	case rowCancelled:
		found.Ops[protocol.OpTry], found.Ops[protocol.OpCancel], found.Books.State = protocol.OpTry, protocol.OpCancel, protocol.Voided
	case rowTombstone:
		found.Ops[protocol.OpTry], found.Ops[protocol.OpCancel] = protocol.OpCancel, protocol.OpCancel
	case rowConfirmed:
		if row.hasOutcome() {
			found.Ops[protocol.OpConfirm] = protocol.OpConfirm
		}
		if row.lost != LostEntry {
			found.Books.State = protocol.Posted
		}
	}
	return posting.Evidence{Found: found}
}

// post posts a committed transaction's effects from its record, and reads them back.
func (b *bank) post(tx *record.Tx, purpose posting.Purpose) {
	s := &tx.State
	for i := range s.Branches {
		br := &s.Branches[i]
		if _, hasEffect := effectOf(br.Payload); !hasEffect {
			continue
		}
		r := posting.Record{Tx: s, Branch: br, Site: posting.Site{Apply: "/" + protocol.OpApply}}
		var evidence posting.Evidence
		if purpose != posting.Replicate {
			evidence = b.inspect(s.Gid, br.ID)
		}
		for _, c := range posting.Decide(r, evidence, purpose).Calls {
			amount, _ := effectOf(c.Payload)
			b.postOne(c.Gid, c.Branch, c.Account, amount)
		}
		// A lost entry is drift, which its repair restores. The account has the posting.
		if d := posting.Decide(r, b.inspect(s.Gid, br.ID), posting.Repair); !d.Done() && d.Stop != posting.EntryLost {
			b.w.fail("%s at %s: it is committed, and not posted from its record (G5): %s", rowKey(s.Gid, br.ID), b.r.name, d.Stop)
		}
	}
}

// cancelHeld cancels a branch of an aborted transaction if it still has its hold here.
func (b *bank) cancelHeld(s *txn.State, br *txn.Branch) {
	evidence := b.inspect(s.Gid, br.ID)
	if !evidence.Found.Tried() { // The product sends the cancel only to the account's home.
		return
	}
	for _, c := range posting.Decide(posting.Record{Tx: s, Branch: br, Goal: posting.Released}, evidence, posting.Repair).Calls {
		b.cancel(c.Gid, c.Branch, c.Account, b.rows[rowKey(c.Gid, c.Branch)].amount)
	}
}
