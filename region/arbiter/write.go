package arbiter

import (
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// ErrSuperseded means that a later holder of the slot has stored the transaction's open record. Nothing was written.
var ErrSuperseded = errors.New("a later holder of the slot has stored the transaction")

// write is a decision or an open record, as part of an etcd transaction that has the conditions of Decide.
type write struct {
	Decision
	isOpen bool
	// version orders one holder's writes of an open record.
	version int
}

// holderOrder starts the value of an open record. It sorts by epoch, and then by term.
func holderOrder(d Decision, term int64) string { return fmt.Sprintf("%020d.%020d.", d.Epoch, term) }

// order precedes the body of an open record.
func (w write) order() string {
	return fmt.Sprintf("%s%010d ", holderOrder(w.Decision, w.Term), w.version)
}

func (w write) isFenced() bool { return w.isOpen || w.Term != 0 }

// ops returns the write's operations. Give the response to the first one to result.
//
// A holder that has lost its slot within an epoch still passes the conditions of Decide. Its decision would omit the branches that
// its successor has registered, and skip the compensation of steps that its successor has sent. The successor stores an open record
// before it does either, so the term in that record refuses such a decision.
func (w write) ops() []clientv3.Op {
	ops := w.unfencedOps()
	if !w.isFenced() {
		return ops
	}
	return []clientv3.Op{unlessAbove(openKey(w.Slot, w.Gid), holderOrder(w.Decision, w.Term+1), ops...)}
}

// sharedOps is ops with one comparison less. The order of an open record also excludes a later holder's, but does not tell it from
// a repeat of this write. ErrSuperseded from result therefore only means that nothing was written.
func (w write) sharedOps() []clientv3.Op {
	if w.isOpen {
		return w.unfencedOps()
	}
	return w.ops()
}

func (w write) unfencedOps() []clientv3.Op {
	open := openKey(w.Slot, w.Gid)
	if !w.isOpen {
		return []clientv3.Op{clientv3.OpPut(decKey(w.Slot, w.Gid), string(w.Body)), clientv3.OpDelete(open)}
	}
	order := w.order()
	return []clientv3.Op{unlessAbove(open, order, clientv3.OpPut(open, order+string(w.Body)))}
}

// unlessAbove runs ops if a key is absent, or if its value does not sort after a bound.
func unlessAbove(key, bound string, ops ...clientv3.Op) clientv3.Op {
	return clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.Value(key), ">", bound)}, nil, ops)
}

// result returns the stored decision, or nil for an open record.
func (w write) result(response *pb.ResponseOp) ([]byte, error) {
	switch {
	case w.isFenced() && response.GetResponseTxn().GetSucceeded():
		return nil, fmt.Errorf("write %q: %w", w.Gid, ErrSuperseded)
	case w.isOpen:
		return nil, nil
	}
	return w.Body, nil
}
