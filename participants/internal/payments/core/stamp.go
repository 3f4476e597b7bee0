package core

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file lets an ordinary payment be one transaction, from data format 2 on.
//
// The payment's event carries a stamp with what a receipt would record: the client's key and the time. The gid, the branch ids and
// the amounts stay those of format 1, so postings are deduplicated as before and a stamp never affects money.
//
// Two requests can submit one gid with different stamps, or one without. All regions still reach the same state, because:
//  1. A coordinator accepts one body for a gid. A request whose body it rejects only follows the transaction.
//  2. A gid commits a second time only in a region that took over the payer's slot. Until the failed region has recovered, such a
//     region creates no stamp and writes a receipt for every payment that it commits or confirms. So does a request that
//     read the accounts before the takeover: it finds that its transaction has another epoch.
//  3. A log erases a stamp when it has the receipt of that commit and, from data format 3 on, a receipt with the stamp's key.
//     The order of their arrival does not matter.
//  4. The order's home accepts such a receipt only if it keeps the stamp's key bound. It cannot do so for an unreplicated stamp.
//  5. Any region that is left with such a stamp writes the receipt for its key. That binds the key everywhere, and erases the stamp.

// Stamp is the key and time in a payment's own event.
type Stamp struct {
	// Key is the ref of the idempotency key's account, or "".
	Key string `json:"key,omitempty"`
	// AtMS is when the service submitted the payment.
	AtMS int64 `json:"at_ms"`
	// Keep means that the stamp stays until a receipt has its key.
	Keep bool `json:"keep,omitempty"`
}

// stampedKey returns the account of the key in the event's stamp, or "".
func (e Event) stampedKey() string {
	if e.Stamp == nil || e.Stamp.Key == "" {
		return ""
	}
	_, _, merchant := SplitID(e.Account)
	return AccountID(KindKey, e.Stamp.Key, merchant)
}

func isStamped(e Event) bool { return e.Stamp != nil }

// indexedStamp returns the one event whose key the order's row is indexed by, or the zero event. Any other stamped commit needs
// a receipt; only a failover can leave one.
func (a Account) indexedStamp() Event {
	if e := a.Events.first(isStamped); e.Stamp != nil {
		return e
	}
	return a.Pending.first(isStamped)
}

// StampBinding returns the event that the key in an order's stamp would have in its own account, or the zero event.
func (a Account) StampBinding() Event {
	e := a.indexedStamp()
	if e.stampedKey() == "" {
		return Event{}
	}
	return Event{Operation: Operation{Account: e.stampedKey(), Bind: e.RequestDigest()}, Gid: e.Gid}
}

// WithBinding returns a key's account as a read reports it.
func (a Account) WithBinding(binding Event) Account {
	a.Events = append(slices.Clip(a.Events), binding)
	return a
}

// KeyHash is the value by which an order is found from its key's account. It is 0 only for no key.
func KeyHash(key string) int64 {
	if key == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(key))
	return int64(binary.BigEndian.Uint64(sum[:]) | 1)
}

// eraseStamps applies rule 3.
func (all Events) eraseStamps() {
	for i, e := range all {
		if e.Stamp != nil && all.commitReceipt(e.Gid) != nil && (!e.Stamp.Keep || all.haveReceiptWith(e.stampedKey())) {
			all[i].Stamp = nil
		}
	}
}

func (all Events) commitReceipt(gid string) *Receipt {
	return all.first(func(e Event) bool { return e.Receipt.commits(gid) }).Receipt
}

func (all Events) haveReceiptWith(key string) bool {
	return all.Any(func(e Event) bool { return e.Receipt != nil && e.Receipt.Key == key })
}

// missingReceipts returns the receipts that rule 5 requires.
func (a Account) missingReceipts() (missing []Receipt) {
	for _, e := range a.Events {
		if e.Stamp == nil {
			continue
		}
		if known := a.Events.commitReceipt(e.Gid); known != nil {
			keyed := *known
			keyed.Key = e.stampedKey()
			missing = append(missing, keyed)
		}
	}
	return missing
}

func (r *Receipt) commits(gid string) bool {
	return r != nil && r.State == payment.Paid && r.Gid == gid
}

// unbindsKey reports whether a receipt would break rule 4.
func (a Account) unbindsKey(r *Receipt) bool {
	return slices.Concat(a.Events, a.Pending).Any(func(e Event) bool {
		key := e.stampedKey()
		if key == "" || key == r.Key || !r.commits(e.Gid) {
			return false
		}
		return !a.Events.haveReceiptWith(key)
	})
}

// newStamp returns the stamp for a task that its order does not know yet, or nil if it needs a receipt instead.
func (r *Request) newStamp() *Stamp {
	t := &r.task
	payer := r.View[t.Payer()]
	if t.Pay == nil || t.Sequence > 0 || payer.Format < StampFormat || payer.FailedRegion != "" {
		return nil
	}
	_, ref, _ := SplitID(t.key)
	return &Stamp{Key: ref, AtMS: r.nowMS, Keep: t.key != "" && payer.Format >= CompactFormat}
}

// keepingStamp makes a receipt that erases o's stamp say what the stamp said. If their keys differ, another receipt must be written first.
func (o *outcome) keepingStamp(result Receipt) (_ Receipt, first []Operation) {
	if o.Stamp == nil || result.State != payment.Paid {
		return result, nil
	}
	if o.Complete {
		result.CreatedMS, result.DecidedMS = o.CreatedMS, o.DecidedMS
	}
	withStampedKey := result
	withStampedKey.Key = o.stampedKey()
	switch key := withStampedKey.Key; {
	case key == "", key == result.Key, slices.Contains(o.keys, key):
		return result, nil
	case result.Key == "":
		return withStampedKey, nil
	}
	return result, []Operation{withStampedKey.asOperation()}
}
