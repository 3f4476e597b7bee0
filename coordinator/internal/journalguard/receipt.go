package journalguard

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	keyPrefix       = etcdstore.Prefix + "receipt/"
	keyFormat       = keyPrefix + "%016x"
	receiptsPerPage = 100
)

// receipt records a writer's last batch with a finished transaction, overall and for each slot.
// Its stored form is last as 8 big-endian bytes, then a uvarint per slot: 0 for none, or else 1 plus the distance from last.
type receipt struct {
	writer, last int64
	slots        [slot.Count]int64
}

func keyOf(writer int64) string { return fmt.Sprintf(keyFormat, writer) }

func (r *receipt) put() clientv3.Op {
	value := binary.BigEndian.AppendUint64(nil, uint64(r.last))
	// A write that timed out may arrive late. It must not replace a newer receipt.
	newer := clientv3.Compare(clientv3.Value(keyOf(r.writer)), ">", string(value))
	for _, number := range r.slots {
		if number > 0 {
			number = r.last - number + 1
		}
		value = binary.AppendUvarint(value, uint64(number))
	}
	return clientv3.OpTxn([]clientv3.Cmp{newer}, nil, []clientv3.Op{clientv3.OpPut(keyOf(r.writer), string(value))})
}

// putReceipts stores receipts in one etcd transaction.
func putReceipts(ctx context.Context, etcd clientv3.KV, receipts ...*receipt) error {
	if len(receipts) == 0 {
		return nil
	}
	puts := make([]clientv3.Op, len(receipts))
	for i, r := range receipts {
		puts[i] = r.put()
	}
	if _, err := etcd.Txn(ctx).Then(puts...).Commit(); err != nil {
		return fmt.Errorf("store the journal receipt in etcd: %w", err)
	}
	return nil
}

func decode(key, value []byte) (*receipt, error) {
	r, in := &receipt{}, bytes.NewReader(value)
	if _, err := fmt.Sscanf(string(key), keyFormat, &r.writer); err != nil {
		return nil, err
	}
	if err := binary.Read(in, binary.BigEndian, &r.last); err != nil {
		return nil, err
	}
	for n := range r.slots {
		distance, err := binary.ReadUvarint(in)
		if err != nil {
			return nil, err
		}
		if distance > 0 {
			r.slots[n] = r.last - int64(distance) + 1
		}
	}
	return r, nil
}

// readReceipts returns the receipts that changed after a revision, and the revision up to which the result is complete.
func readReceipts(ctx context.Context, etcd clientv3.KV, after int64) (receipts []*receipt, revision int64, err error) {
	for from := keyPrefix; ; {
		page, err := etcd.Get(ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(keyPrefix)), clientv3.WithMinModRev(after+1), clientv3.WithLimit(receiptsPerPage))
		if err != nil {
			return nil, 0, fmt.Errorf("read the journal receipts in etcd: %w", err)
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		for _, kv := range page.Kvs {
			r, err := decode(kv.Key, kv.Value)
			if err != nil {
				return nil, 0, fmt.Errorf("the etcd key %s is not a journal receipt: %w", kv.Key, err)
			}
			receipts, from = append(receipts, r), string(kv.Key)+"\x00"
		}
		if !page.More {
			return receipts, revision, nil
		}
	}
}
