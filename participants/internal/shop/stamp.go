package shop

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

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

// stampFormat is the first data format that has stamps.
const stampFormat = 2

type stamp struct {
	// Key is the ref of the idempotency key's account, or "".
	Key string `json:"key,omitempty"`
	// AtMS is when the service submitted the payment.
	AtMS int64 `json:"at_ms"`
	// Keep means that the stamp stays until a receipt has its key.
	Keep bool `json:"keep,omitempty"`
}

// newStamp returns the stamp for an operation that its order does not know yet, or nil if it needs a receipt instead.
func (r *request) newStamp(op operation, key string) *stamp {
	payer := r.view[op.payer()]
	if op.Pay == nil || op.Sequence > 0 || payer.format < stampFormat || payer.failedRegion != "" {
		return nil
	}
	_, ref, _ := splitID(key)
	return &stamp{Key: ref, AtMS: time.Now().UnixMilli(), Keep: key != "" && payer.format >= compactFormat}
}

// stampedKey returns the account of the key in the event's stamp, or "".
func (e event) stampedKey() string {
	if e.Stamp == nil || e.Stamp.Key == "" {
		return ""
	}
	_, _, merchant := splitID(e.Account)
	return accountID(kindKey, e.Stamp.Key, merchant)
}

func isStamped(e event) bool { return e.Stamp != nil }

// indexedStamp returns the one event whose key the order's row is indexed by, or the zero event. Any other stamped commit needs
// a receipt; only a failover can leave one.
func (a account) indexedStamp() event {
	if e := a.Events.first(isStamped); e.Stamp != nil {
		return e
	}
	return a.Pending.first(isStamped)
}

// keyHash is the value by which an order is found from its key's account. It is 0 only for no key.
func keyHash(key string) int64 {
	if key == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(key))
	return int64(binary.BigEndian.Uint64(sum[:]) | 1)
}

// eraseStamps applies rule 3.
func (all events) eraseStamps() {
	for i, e := range all {
		if e.Stamp != nil && all.commitReceipt(e.Gid) != nil && (!e.Stamp.Keep || all.haveReceiptWith(e.stampedKey())) {
			all[i].Stamp = nil
		}
	}
}

func (all events) commitReceipt(gid string) *receipt {
	return all.first(func(e event) bool { return e.Receipt.commits(gid) }).Receipt
}

func (all events) haveReceiptWith(key string) bool {
	return all.any(func(e event) bool { return e.Receipt != nil && e.Receipt.Key == key })
}

// missingReceipts returns the receipts that rule 5 requires.
func (a account) missingReceipts() (missing []receipt) {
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

func (r *receipt) commits(gid string) bool {
	return r != nil && r.State == payment.Paid && r.Gid == gid
}

// unbindsKey reports whether a receipt would break rule 4.
func (a account) unbindsKey(r *receipt) bool {
	return slices.Concat(a.Events, a.Pending).any(func(e event) bool {
		key := e.stampedKey()
		if key == "" || key == r.Key || !r.commits(e.Gid) {
			return false
		}
		return !a.Events.haveReceiptWith(key)
	})
}

// learnStamp reads which stamp another request has submitted for o's transaction.
func (r *request) learnStamp(ctx context.Context, o *outcome) error {
	delete(r.view, o.Account)
	order, err := r.read(ctx, o.Account)
	if err := cmp.Or(err, order.stale); err != nil {
		return err
	}
	*o = *order.outcome(o.operation)
	return nil
}

// keepStamp makes a receipt that erases o's stamp say what the stamp said. That takes a further receipt if their keys differ.
func (r *request) keepStamp(ctx context.Context, o *outcome, result *receipt) error {
	if o.Stamp == nil || result.State != payment.Paid {
		return nil
	}
	if o.complete {
		result.CreatedMS, result.DecidedMS = o.createdMS, o.decidedMS
	}
	key := o.stampedKey()
	switch {
	case key == "", key == result.Key, slices.Contains(o.keys, key):
		return nil
	case result.Key == "":
		result.Key = key
		return nil
	}
	first := *result
	first.Key = key
	return r.write(ctx, first)
}
