package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/bench/bed"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// fillBacklog simulates a long outage of a third region: the arbiter keeps count decisions of finished transactions,
// spread over all slots. West's journal gets those in east's slots, which the failover has to check.
func fillBacklog(ctx context.Context, b *bed.Bed, count int) (err error) {
	began := time.Now()
	cli, err := etcdstore.Connect(ctx, etcdstore.Cluster{Endpoints: []string{b.Arbiter}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cli.Close()) }()
	west, err := journal.Open(ctx, b.Regions[1].Journal)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, west.Close()) }()
	arb := arbiter.New(cli, nil)
	owners, err := arb.Owners(ctx)
	if err != nil {
		return err
	}
	var slots []int
	for n := range slot.Count {
		slots = append(slots, n)
		rows := backlogRows(n, (count+n)/slot.Count)
		var group errgroup.Group
		for chunk := range slices.Chunk(rows, 125) {
			var puts []clientv3.Op
			for _, row := range chunk {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("%sdec/%04d/%s", arbiter.Prefix, n, row.Gid), string(row.Closed)))
			}
			group.Go(func() error { _, err := cli.Txn(ctx).Then(puts...).Commit(); return err })
		}
		if owners[n].Region == "east" {
			group.Go(func() error { return west.Append(ctx, rows) })
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	counts, err := arb.CountDecisions(ctx, slots)
	if err != nil {
		return err
	}
	stored := 0
	for _, n := range counts {
		stored += n
	}
	if stored != count {
		return fmt.Errorf("the arbiter has %d decisions, want %d", stored, count)
	}
	fmt.Printf("the arbiter has %d decisions (stored in %v)\n", stored, time.Since(began).Round(time.Second))
	return nil
}

// backlogRows returns finished payments in slot n. They are in the third region's chains, so east's and west's stay intact.
func backlogRows(n, count int) []engine.Row {
	tag := 0
	for slot.Of(strconv.Itoa(tag)) != n {
		tag++
	}
	maker := sample.Maker{Epoch: uint64(slot.Initial(3))}
	rows := make([]engine.Row, count)
	for i := range rows {
		rows[i] = maker.Row(sample.Payment{Gid: txn.Gid(fmt.Sprintf("{%d}backlog-%016d", tag, i)), BegunAt: time.Now().UnixMilli()})
	}
	return rows
}
