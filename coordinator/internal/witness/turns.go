package witness

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	localKey     = etcdstore.Prefix + "witness"
	bindingTable = "stores"
)

// errRace means that another coordinator has changed a record since it was read. Nothing was written.
var errRace = errors.New("another coordinator is advancing the turn")

func readLocal(ctx context.Context, etcd clientv3.KV) (l local, rev int64, err error) {
	got, err := etcd.Get(ctx, localKey)
	if err != nil {
		return l, 0, fmt.Errorf("read the turn in etcd: %w", err)
	}
	if len(got.Kvs) == 0 {
		return local{Version: format.Witness.Version}, 0, nil
	}
	return l, got.Kvs[0].ModRevision, decode("key "+localKey, got.Kvs[0].Value, &l)
}

func decode(location string, value []byte, into any) error {
	if err := format.Witness.CheckJSON(location, value); err != nil {
		return err
	}
	if err := json.Unmarshal(value, into); err != nil {
		return format.Witness.Unreadable(location, err)
	}
	return nil
}

// writeLocal replaces the record if it still has revision rev, and returns the new revision.
func writeLocal(ctx context.Context, etcd clientv3.KV, l local, rev int64) (int64, error) {
	value, err := json.Marshal(l)
	if err != nil {
		return 0, err
	}
	return commitAt(ctx, etcd, rev, clientv3.OpPut(localKey, string(value)))
}

// commitAt runs the operations if the record still has revision rev.
func commitAt(ctx context.Context, etcd clientv3.KV, rev int64, ops ...clientv3.Op) (int64, error) {
	result, err := etcd.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(localKey), "=", rev)).Then(ops...).Commit()
	if err != nil {
		return 0, fmt.Errorf("write the turn to etcd: %w", err)
	}
	if !result.Succeeded {
		return 0, errRace
	}
	return result.Header.Revision, nil
}

func (g *Guard) bindingKey() string { return fmt.Sprintf("%s/%d", g.Region, g.Cluster) }

// read returns the state. Etcd's record did not change while the others were read, so a turn that another coordinator
// of this etcd is taking never looks like a mismatch.
func (g *Guard) read(ctx context.Context) (s *state, err error) {
	for {
		s = &state{}
		if s.local, s.localRev, err = readLocal(ctx, g.Etcd); err != nil {
			return nil, err
		}
		row, err := g.Arbiter.Get(ctx, bindingTable, g.bindingKey())
		if s.boundRev = row.Rev; err == nil && row.Rev != 0 {
			err = decode("the arbiter's row "+bindingTable+"/"+row.Key, row.Value, &s.bound)
		}
		if err != nil {
			return nil, err
		}
		if !g.Journal.OnServer() { // Receipts guard a journal on a server, and name the slots that have lost rows.
			number, err := g.Journal.Turn(ctx)
			if err != nil {
				return nil, err
			}
			s.journalBehind = number < s.local.Current.Number
		}
		first, last := g.slots()
		if s.blank, err = etcdstore.Blank(ctx, g.Etcd, first, last); err != nil {
			return nil, err
		}
		if _, rev, err := readLocal(ctx, g.Etcd); err != nil || rev == s.localRev {
			return s, err
		}
	}
}

// advance completes the pending turn, or takes a new one. Each step compares what it replaces, and any coordinator can
// finish what another has begun. fresh means that this call made the token, so no copy of the etcd can have it.
func (g *Guard) advance(ctx context.Context, s *state, how standing) (fresh bool, err error) {
	accepted := s.boundRev != 0 && s.bound.Turn == s.local.Next
	if !accepted && s.local.Next.Number <= s.bound.Turn.Number { // There is no pending turn, or the arbiter has passed it.
		fresh = true
		s.local.Next = turn{Store: cmp.Or(s.local.Current.Store, rand.Text()), Number: max(s.local.Current.Number, s.bound.Turn.Number) + 1, Token: rand.Text()}
		if s.localRev, err = writeLocal(ctx, g.Etcd, s.local, s.localRev); err != nil {
			return false, err
		}
	}
	if !accepted {
		if err := g.bind(ctx, s, how); err != nil {
			return false, err
		}
	}
	if !g.Journal.OnServer() {
		if err := g.Journal.SetTurn(ctx, s.local.Next.Number); err != nil {
			return false, err
		}
	}
	if _, err := writeLocal(ctx, g.Etcd, local{Version: s.local.Version, Current: s.local.Next, Location: g.Location}, s.localRev); err != nil {
		return false, err
	}
	g.seen.Store(s.local.Next.Number)
	return fresh, nil
}

// bind writes the pending turn to the arbiter.
func (g *Guard) bind(ctx context.Context, s *state, how standing) error {
	journal, err := g.Journal.Identity(ctx)
	if err != nil {
		return err
	}
	next := s.nextBinding()
	next.Journal = cmp.Or(journal.ID, next.Journal) // A journal that was emptied under this process has no ID.
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	row := arbiter.Row{Key: g.bindingKey(), Value: value, Rev: s.boundRev}
	if how == replacement {
		err = g.Arbiter.PutWhile(ctx, bindingTable, row, g.idle)
	} else {
		_, err = g.Arbiter.Put(ctx, bindingTable, row)
	}
	if errors.Is(err, arbiter.ErrChanged) {
		return errRace
	}
	return err
}

// JournalOf returns the ID of the journal on which a region last served, or 0.
// For several etcd clusters, it is also 0 if their number has changed.
func JournalOf(ctx context.Context, a *arbiter.Arbiter, region string, clusters int) (int64, error) {
	id, err := journalOfCluster(ctx, a, region, 0)
	for i := 1; clusters > 1 && i <= clusters && err == nil; i++ {
		var other int64
		if other, err = journalOfCluster(ctx, a, region, i); (other == id) != (i < clusters) {
			return 0, err
		}
	}
	return id, err
}

func journalOfCluster(ctx context.Context, a *arbiter.Arbiter, region string, cluster int) (int64, error) {
	var b binding
	row, err := a.Get(ctx, bindingTable, (&Guard{Region: region, Cluster: cluster}).bindingKey())
	if err == nil && row.Rev != 0 {
		err = decode("the arbiter's row "+bindingTable+"/"+row.Key, row.Value, &b)
	}
	return b.Journal, err
}

// HasAdmitted reports whether an etcd has had a turn since it was last empty.
func HasAdmitted(ctx context.Context, etcd clientv3.KV) (bool, error) {
	l, _, err := readLocal(ctx, etcd)
	return l.Current != turn{}, err
}

// idle reports whether the region neither owns nor is receiving any of the cluster's slots.
func (g *Guard) idle(owners *slot.Map) bool {
	first, last := g.slots()
	return !slices.ContainsFunc(owners[first:last+1], func(o slot.Owner) bool { return o.Region == g.Region || o.To == g.Region })
}

// NoteRestored lets an etcd that was restored on purpose replace the stores that the arbiter knows, once.
func NoteRestored(ctx context.Context, etcd clientv3.KV) error {
	l, rev, err := readLocal(ctx, etcd)
	if err != nil {
		return err
	}
	_, err = writeLocal(ctx, etcd, local{Version: l.Version, Current: l.Current, Restored: rand.Text()}, rev)
	return err
}
