package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file measures one arbiter and one journal database alone, through the product's clients and with a real payment's record.

// storeLoad drives one store of a deployment whose regions are stopped.
type storeLoad struct {
	*benchmark
	d         *proc.Deployment
	processes bench.Processes
	payment   engine.Row
}

func (b *benchmark) stores(ctx context.Context) error {
	return b.withTopology(ctx, b.Bin, new(b.current().topology), func(d *proc.Deployment) error {
		if err := d.AwaitProtection(ctx); err != nil {
			return err
		}
		client, err := checkout.Open(ctx, participantURLs(d), nil, 2)
		if err != nil {
			return err
		}
		if _, err := client.Workload(checkout.Merchants).Run(ctx, 1, time.Second); err != nil {
			return err
		}
		l := storeLoad{benchmark: b, d: d}
		if l.processes, err = bench.ProcessesOf(d.Arbiter, d.Regions[:]); err != nil {
			return err
		}
		for _, n := range slices.Concat(nodesOf(d.Regions[0]), nodesOf(d.Regions[1])) {
			n.Kill()
		}
		if err := l.findPayment(ctx); err != nil {
			return err
		}
		return errors.Join(l.arbiter(ctx), l.journal(ctx))
	})
}

func (l *storeLoad) findPayment(ctx context.Context) error {
	j, err := journal.Open(ctx, l.d.Regions[0].Journal)
	if err != nil {
		return err
	}
	found, _, err := j.List(ctx, engine.Filter{Slot: -1, Phases: []txn.Phase{txn.PhaseCommitted}}, "", 100, 0)
	if err := errors.Join(err, j.Close()); err != nil {
		return err
	}
	i := slices.IndexFunc(found, func(tx *record.Tx) bool { return tx.State.Labels["order_no"] != "" })
	if i < 0 {
		return errors.New("the journal has no payment")
	}
	tx := found[i]
	l.payment = engine.Row{Gid: tx.State.Gid, Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, Closed: tx.Closed, Progress: tx.Progress,
		DecisionEpoch: tx.DecisionEpoch, FinishEpoch: tx.FinishEpoch}
	return nil
}

// newGid is as long as a payment's.
func (l *storeLoad) newGid() string { return fmt.Sprintf("%-*s", len(l.payment.Gid), rand.Text()) }

// measure runs an operation that stores a number of payments. size returns the store's bytes.
func (l *storeLoad) measure(ctx context.Context, component string, clients, each int, size func() (int64, error), op bench.Operation) error {
	processes := bench.Processes{component: l.processes[component]}
	bytesBefore, sizeErr := size()
	before, usageErr := processes.Usage()
	w, err := bench.Workload{Operation: op, Replicated: func(context.Context) error { return nil }}.Run(ctx, clients, l.Duration)
	if err := errors.Join(err, sizeErr, usageErr); err != nil {
		return fmt.Errorf("%s: %w", component, err)
	}
	after, usageErr := processes.Usage()
	bytesAfter, sizeErr := size()
	if err := errors.Join(sizeErr, usageErr); err != nil {
		return fmt.Errorf("%s: %w", component, err)
	}
	payments := w.Count() * float64(each)
	fmt.Printf("%s alone: %.0f payments a second; each took %.3f ms of its CPU time and %.0f bytes\n  %d clients with %d in each request: %s\n", component,
		w.PerSecond()*float64(each), 1000*after[component].Sub(before[component]).CPU.Seconds()/payments, float64(bytesAfter-bytesBefore)/payments, clients, each, w)
	return nil
}

// arbiter has a client for each slot, which decides and removes as its holder would.
func (l *storeLoad) arbiter(ctx context.Context) (err error) {
	const removeEvery = 25
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{l.d.Arbiter[0].Addr, l.d.Arbiter[1].Addr}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, etcd.Close()) }()
	a := arbiter.New(etcd, nil)
	owners, err := a.Owners(ctx)
	stored, generationsErr := a.Generations(ctx)
	if err := errors.Join(err, generationsErr); err != nil {
		return err
	}
	var generations [slot.Count]int64
	for n := range generations {
		generations[n] = stored[n]
	}
	var decided [slot.Count][]string
	size := func() (int64, error) {
		used, _, err := a.Usage(ctx)
		return used, err
	}
	return l.measure(ctx, "arbiter", slot.Count, 1, size, func(ctx context.Context, n int) (bool, error) {
		gid := l.newGid()
		_, err := a.Decide(ctx, arbiter.Decision{Slot: n, Gid: gid, Epoch: owners[n].Epoch, Generation: generations[n], Body: l.payment.Closed})
		if decided[n] = append(decided[n], gid); err == nil && len(decided[n]) == removeEvery {
			generations[n], err = a.Remove(ctx, n, owners[n].Epoch, generations[n], decided[n])
			decided[n] = nil
		}
		return true, err
	})
}

// journal appends finished payments, in the batches of coordinators that each serve 1,000 a second.
func (l *storeLoad) journal(ctx context.Context) (err error) {
	const writers, batchRows = 4, 250
	address := l.d.Regions[0].Journal
	j, err := journal.Open(ctx, address)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, j.Close()) }()
	size := func() (bytes int64, err error) {
		err = bench.Query(ctx, address, "SELECT pg_total_relation_size('lockstep_journal')", []any{&bytes}, nil)
		return bytes, err
	}
	var events atomic.Uint64
	return l.measure(ctx, "PostgreSQL", writers, batchRows, size, func(ctx context.Context, _ int) (bool, error) {
		rows, now := slices.Repeat([]engine.Row{l.payment}, batchRows), time.Now().UnixMilli()
		for i := range rows {
			r, gid := &rows[i], l.newGid()
			r.Gid, r.Slot = txn.Gid(gid), slot.Of(gid)
			r.BegunAt, r.DecidedAt, r.FinishedAt = now, now, now
			r.Finish.Seq = events.Add(2)
			r.Decision.Seq = r.Finish.Seq - 1
		}
		return true, j.Append(ctx, rows)
	})
}
