package server

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
)

// This file is the table of background tasks. Their names are labels of a metric, and docs/reference/metrics.md lists them.

// backgroundTasks returns the tasks of this configuration. The coordinator leaves the service registry when serving ends.
func (s *Server) backgroundTasks(serving context.Context, stopEngine func()) (table []tasks.Task) {
	add := func(name string, run func(context.Context) error) {
		table = append(table, tasks.Task{Name: name, Run: run})
	}
	loop := func(name string, run func(context.Context)) { add(name, tasks.Loop(run)) }
	withoutRounds := func(name string, run func(context.Context) error) {
		table = append(table, tasks.Task{Name: name, Run: run, HasNoRounds: true})
	}

	loop("confinement", s.confined.Run)
	loop("journal-trim", s.trim)
	loop("etcd-compaction", s.maintainEtcd)
	for _, m := range s.monitors {
		loop("probe-"+strings.ReplaceAll(m.Name, " ", "-"), func(ctx context.Context) { m.Run(ctx, readyGrace, s.log) })
	}
	for i, db := range s.journal.Databases() {
		loop("search-index-"+strconv.Itoa(i), func(ctx context.Context) { s.indexJournal(ctx, db) })
	}
	if s.journal.OnServer() {
		loop("journal-receipts", s.maintainReceipts)
	}
	if s.shards != nil {
		loop("etcd-clusters", s.shards.Run)
	}
	if s.databases != nil {
		loop("participant-stores", s.databases.Run)
		withoutRounds("participant-recovery", tasks.Loop(s.storeRecovery.Run))
	}
	withoutRounds("operations", tasks.Loop(func(ctx context.Context) { <-ctx.Done(); s.control.api.Wait() }))
	withoutRounds("registration", func(ctx context.Context) error {
		listed, unlist := context.WithCancel(ctx)
		defer unlist()
		defer context.AfterFunc(serving, unlist)() // Leave the registry before requests drain.
		return s.register(listed)
	})
	if s.alerts != nil {
		withoutRounds("alert-webhook", tasks.Loop(s.alerts.Run))
	}
	if s.embedded != nil {
		withoutRounds("embedded-etcd", s.watchEmbedded)
	}

	r := s.regions
	if r == nil {
		return table
	}
	loop("slot-owners", r.place.Run)
	add("membership", s.followMembership)
	add("watcher", func(ctx context.Context) error { return s.watchRegions(ctx, r.watcher.Load()) })
	add("store-witness", func(ctx context.Context) error { return s.keepStores(ctx, stopEngine) })
	loop("journal-gaps", s.watchJournal)
	loop("arbiter-compaction", s.maintainArbiter)
	if s.lastKnown != nil {
		loop("last-known", s.rememberArbiter)
	}

	add("replication", r.replica.Run)
	loop("applier", r.applier.Run)
	loop("unfinished-commits", s.unfinishedPoster().Run)
	loop("account-definitions", func(ctx context.Context) { r.place.RelayDefinitions(ctx, func() bool { return s.mine(0) }) })
	loop("unreplicated-age", r.unreplicated.Run)
	withoutRounds("topic-import", tasks.Loop(s.topics.Run))
	withoutRounds("seed", tasks.Loop(r.seed.Run))

	loop("paths", r.prober.Run)
	loop("connections", s.watchConnections)
	loop("file-descriptors", s.watchDescriptors)
	add("drift-metrics", s.gaugeDrift)
	add("incident-metric", s.gaugeIncident)
	withoutRounds("kafka-topic", tasks.Loop(s.reportTopic))

	loop("reserved-funds", r.takeover.FollowReserved)
	loop("find-doubts", r.takeover.FindDoubts)
	loop("prove-commits", func(ctx context.Context) { r.place.ProveCommits(ctx, s.runner) })
	loop("mark-altered", func(ctx context.Context) { r.place.MarkAltered(ctx, s.runner, s.planner.IsAlteredRepeat) })
	loop("abort-unbegun", func(ctx context.Context) { r.place.AbortUnbegun(ctx, s.runner) })

	loop("forget-decisions", r.takeover.ForgetDecisions)
	loop("stray-holds", func(ctx context.Context) { r.place.ReleaseStrays(ctx, s.runner.LocalSlots(), s.runner.Do) })
	loop("history-retention", s.retainHistory)
	if s.scansForDrift() {
		loop("drift-scan", s.scanForDrift)
	}
	return table
}

func (s *Server) watchEmbedded(ctx context.Context) error {
	select {
	case err := <-s.embedded.Err():
		return errors.Join(errors.New("the embedded etcd failed"), err)
	case <-ctx.Done():
		return nil
	}
}
