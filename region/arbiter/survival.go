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

// Roster reads the roster linearizably. The row has its revision, for a comparison.
func (a *Arbiter) Roster(ctx context.Context) (roster survival.Roster, _ In, _ error) {
	row, err := a.Get(ctx, survival.Table, survival.RosterKey)
	if err == nil && row.Rev != 0 {
		if err = json.Unmarshal(row.Value, &roster); err != nil {
			err = fmt.Errorf("decode the roster: %w", err)
		}
	}
	return roster, In{survival.Table, row}, err
}

func reportKey(member string) string {
	return tablePrefix + survival.Table + "/" + survival.ReportPrefix + member
}

// Reports returns every coordinator's report. It first stores own, unless that is nil, and deletes those of the members in gone.
func (a *Arbiter) Reports(ctx context.Context, own *survival.Report, gone ...string) ([]survival.Report, error) {
	var ops []clientv3.Op
	if own != nil {
		ops = append(ops, clientv3.OpPut(reportKey(own.Member), mustJSON(own)))
	}
	for _, member := range gone[:min(len(gone), MaxChanges)] {
		ops = append(ops, clientv3.OpDelete(reportKey(member)))
	}
	response, err := a.cli.Txn(ctx).Then(append(ops, clientv3.OpGet(reportKey(""), clientv3.WithPrefix()))...).Commit()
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
