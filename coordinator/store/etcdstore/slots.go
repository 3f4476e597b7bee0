package etcdstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/etcdread"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reads and removes the slots' keys without holding the slots.

const headPrefix = Prefix + "outhead/"

// slotRange returns the keys of one kind for the slots from first to last.
func slotRange(kind string, first, last int) (from string, upTo clientv3.OpOption) {
	return fmt.Sprintf("%s%s/%04d", Prefix, kind, first), clientv3.WithRange(fmt.Sprintf("%s%s/%04d", Prefix, kind, last+1))
}

// Blank reports whether none of the slots from first to last has ever been claimed in an etcd.
func Blank(ctx context.Context, kv clientv3.KV, first, last int) (bool, error) {
	from, upTo := slotRange("slot", first, last)
	got, err := kv.Get(ctx, from, upTo, clientv3.WithCountOnly())
	if err != nil {
		return false, fmt.Errorf("count the slots in etcd: %w", err)
	}
	return got.Count == 0, nil
}

// Holders returns the open slots from first to last by their holder, and the members whose lease has not expired.
func Holders(ctx context.Context, kv clientv3.KV, first, last int) (held map[string][]int, members map[string]engine.Member, _ error) {
	got, err := kv.Txn(ctx).Then(clientv3.OpGet(slotRange("slot", first, last)), clientv3.OpGet(memberPrefix, clientv3.WithPrefix())).Commit()
	if err != nil {
		return nil, nil, fmt.Errorf("read the slots' holders in etcd: %w", err)
	}
	held, members = map[string][]int{}, map[string]engine.Member{}
	for _, pair := range got.Responses[0].GetResponseRange().Kvs {
		var value slotValue
		n, err := strconv.Atoi(strings.TrimPrefix(string(pair.Key), slotPrefix))
		if err = errors.Join(err, json.Unmarshal(pair.Value, &value)); err != nil {
			return nil, nil, fmt.Errorf("the etcd key %s: %w", pair.Key, err)
		}
		if value.Holder != "" && !value.Closed {
			held[value.Holder] = append(held[value.Holder], n)
		}
	}
	for _, pair := range got.Responses[1].GetResponseRange().Kvs {
		var member engine.Member
		if err := json.Unmarshal(pair.Value, &member); err != nil {
			return nil, nil, fmt.Errorf("the etcd key %s: %w", pair.Key, err)
		}
		members[member.ID] = member
	}
	return held, members, nil
}

// Heads returns the chain heads that have changed after a revision, by slot, and the revision of the result.
func Heads(ctx context.Context, kv clientv3.KV, after int64) (map[int]record.Head, int64, error) {
	got, err := kv.Get(ctx, headPrefix, clientv3.WithPrefix(), clientv3.WithMinModRev(after+1))
	if err != nil {
		return nil, 0, fmt.Errorf("read the chain heads in etcd: %w", err)
	}
	heads := make(map[int]record.Head, len(got.Kvs))
	for _, pair := range got.Kvs {
		n, err := strconv.Atoi(strings.TrimPrefix(string(pair.Key), headPrefix))
		if err != nil || n < 0 || n >= slot.Count {
			return nil, 0, fmt.Errorf("the etcd key %s names no slot", pair.Key)
		}
		if heads[n], err = record.DecodeHead(pair.Value); err != nil {
			return nil, 0, fmt.Errorf("the chain head of slot %d: %w", n, err)
		}
	}
	return heads, got.Header.Revision, nil
}

// Forgetting returns the operations that make an etcd blank for the slots from first to last. The last ones delete the slots' keys.
// Decided records stay, because a decision is final however old the etcd is.
func Forgetting(ctx context.Context, cli *clientv3.Client, first, last int) ([]clientv3.Op, error) {
	var ops []clientv3.Op
	err := etcdread.Each(ctx, cli, Prefix+"tx/", func(pair *mvccpb.KeyValue) error {
		tx, err := record.Decode(pair.Value)
		if err != nil {
			return fmt.Errorf("the record %s: %w", pair.Key, err)
		}
		if !tx.State.Phase.Decided() {
			ops = append(ops, clientv3.OpDelete(string(pair.Key)))
		}
		return nil
	})
	for _, kind := range []string{"ev", "imported", "outhead", "slot"} {
		ops = append(ops, clientv3.OpDelete(slotRange(kind, first, last)))
	}
	return ops, err
}
