package arbiter

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file stores the roster and the reports of package survival.

// restoreBump is what a restore from a backup adds to the arbiter's revision. RefreshRoster keeps the roster much closer than that.
const restoreBump = 1_000_000_000

const rosterKey = tablePrefix + survival.Table + "/" + survival.RosterKey

// Roster reads the roster linearizably. The row has its revision, for a comparison.
// One from before a restore counts as Entering, because the arbiter may have lost decisions.
func (a *Arbiter) Roster(ctx context.Context) (survival.Roster, In, error) {
	row, age, err := a.rosterRow(ctx)
	if err != nil {
		return survival.Roster{}, row, err
	}
	roster, err := decodeRoster(row.Value, age)
	return roster, row, err
}

// rosterRow also returns how many revisions have passed since the row was written.
func (a *Arbiter) rosterRow(ctx context.Context) (row In, age int64, _ error) {
	row = In{survival.Table, Row{Key: survival.RosterKey}}
	got, err := a.cli.Get(ctx, rosterKey)
	if err != nil {
		return row, 0, fmt.Errorf("read the roster: %w", err)
	}
	if len(got.Kvs) > 0 {
		row.Value, row.Rev = got.Kvs[0].Value, got.Kvs[0].ModRevision
		age = got.Header.Revision - row.Rev
	}
	return row, age, nil
}

func decodeRoster(value []byte, age int64) (roster survival.Roster, _ error) {
	if value == nil {
		return roster, nil
	}
	if err := json.Unmarshal(value, &roster); err != nil {
		return roster, fmt.Errorf("decode the roster: %w", err)
	}
	if roster.Phase == survival.On && age >= restoreBump {
		return survival.Roster{Phase: survival.Entering}, nil
	}
	return roster, nil
}

// RefreshRoster writes the roster again before ordinary writes make it look restored.
func (a *Arbiter) RefreshRoster(ctx context.Context) error {
	row, age, err := a.rosterRow(ctx)
	if err != nil || age < restoreBump/10 || age >= restoreBump {
		return err
	}
	_, err = a.Put(ctx, row.Table, row.Row)
	return err
}

func reportKey(member string) string {
	return tablePrefix + survival.Table + "/" + survival.ReportPrefix + member
}

// Reports returns every coordinator's report, from oldest to newest. It first stores own, unless that is nil, and deletes those of the members in gone.
func (a *Arbiter) Reports(ctx context.Context, own *survival.Report, gone ...string) ([]survival.Report, error) {
	var ops []clientv3.Op
	if own != nil {
		ops = append(ops, clientv3.OpPut(reportKey(own.Member), mustJSON(own)))
	}
	for _, member := range gone[:min(len(gone), MaxChanges)] {
		ops = append(ops, clientv3.OpDelete(reportKey(member)))
	}
	read := clientv3.OpGet(reportKey(""), clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortAscend))
	response, err := a.cli.Txn(ctx).Then(append(ops, read)...).Commit()
	if err != nil {
		return nil, fmt.Errorf("exchange the coordinators' reports: %w", err)
	}
	kvs := response.Responses[len(ops)].GetResponseRange().GetKvs()
	reports := make([]survival.Report, len(kvs))
	for i, kv := range kvs {
		if err := json.Unmarshal(kv.Value, &reports[i]); err != nil {
			return nil, fmt.Errorf("decode %s: %w", kv.Key, err)
		}
	}
	return reports, nil
}

// Epochs reads the epochs of some slots linearizably, in their order.
func (a *Arbiter) Epochs(ctx context.Context, slots []int) (epochs []slot.Epoch, _ error) {
	const readsAtOnce = 128 // etcd's limit for one transaction
	for part := range slices.Chunk(slots, readsAtOnce) {
		var reads []clientv3.Op
		for _, n := range part {
			reads = append(reads, clientv3.OpGet(epochKey(n)))
		}
		response, err := a.settle(ctx, func(t clientv3.Txn) clientv3.Txn { return t.Then(reads...) })
		if err != nil {
			return nil, fmt.Errorf("read the epochs: %w", err)
		}
		for i, read := range response.Responses {
			kvs := read.GetResponseRange().GetKvs()
			if len(kvs) == 0 {
				return nil, fmt.Errorf("slot %d has no epoch", part[i])
			}
			epoch, err := strconv.ParseUint(string(kvs[0].Value), 10, 64)
			if err != nil {
				return nil, fmt.Errorf("the epoch of slot %d: %w", part[i], err)
			}
			epochs = append(epochs, slot.Epoch(epoch))
		}
	}
	return epochs, nil
}
