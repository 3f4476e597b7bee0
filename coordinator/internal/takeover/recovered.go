package takeover

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// readsAtOnce bounds the slots whose decisions are read from the arbiter concurrently.
const readsAtOnce = 128

// recovered returns the open transactions of failed-over slots, from the journal and the arbiter. It reads the journal for all slots together.
// A lost epoch takes no more decisions, so one count at the arbiter shows which slots have any.
func (s *Service) recovered(ctx context.Context, slots []int) ([]left, error) {
	if len(slots) == 0 {
		return nil, nil
	}
	owners, seals := s.Place.Owners(), map[int]*slot.Seal{}
	for _, n := range slots {
		seals[n] = owners[n].Seal
	}
	var (
		dep       arbiter.Deployment // The arbiter may have been restored since this process started.
		counts    *[slot.Count]int
		checks    map[int]journal.SealCheck
		open      map[int][]journal.Left
		damaged   map[int]error
		undecided *[slot.Count]int
	)
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) { dep, err = s.Arbiter.Deployment(gctx); return err })
	g.Go(func() (err error) { counts, err = s.Arbiter.CountDecisions(gctx, slots); return err })
	g.Go(func() (err error) { checks, err = s.Journal.CheckSeals(gctx, seals); return err })
	g.Go(func() (err error) { open, damaged, err = s.Journal.UnfinishedIn(gctx, slots); return err })
	g.Go(func() (err error) { undecided, err = s.Arbiter.CountOpen(gctx, slots); return err })
	if err := g.Wait(); err != nil {
		return nil, err
	}

	decisions, unread := s.decisionsIn(ctx, slots, counts, open)
	var decided []string
	for _, bodies := range decisions {
		decided = slices.AppendSeq(decided, maps.Keys(bodies))
	}
	finishes, err := s.Journal.Finishes(ctx, decided)
	if err != nil {
		return nil, err
	}
	finished := func(gid txn.Gid) (bool, error) {
		_, ok := finishes[string(gid)]
		return ok, nil
	}

	out := make([]left, len(slots))
	for i, n := range slots {
		if counts[n] == 0 && len(open[n])+undecided[n] == 0 && damaged[n] == nil {
			continue
		}
		if out[i].err = cmp.Or(damaged[n], unread[i], checks[n].Err); out[i].err != nil {
			continue
		}
		k := recovery.Known{Decisions: map[txn.Gid][]byte{}, RestoredEpoch: uint64(dep.RestoredEpoch), AtMillis: time.Now().UnixMilli(), Finished: finished, Ended: checks[n].Ended}
		k.Complete = owners[n].Risk.Complete && !owners[n].MayLackCommits()
		for _, l := range open[n] {
			k.Records = append(k.Records, l.Record)
		}
		for gid, body := range decisions[i] {
			k.Decisions[txn.Gid(gid)] = body
		}
		if undecided[n] > 0 {
			all := k
			out[i].withOpen = func(ctx context.Context) ([][]byte, error) { return s.driveWithOpen(ctx, n, all) }
			k.Records = slices.DeleteFunc(slices.Clone(k.Records), record.IsKept) // Undecided sagas and workflows have no effects to post, and may be many.
		}
		out[i].records, out[i].err = recovery.Drive(k)
	}
	return out, nil
}

// driveWithOpen returns the records to import into slot n, including the arbiter's open ones.
func (s *Service) driveWithOpen(ctx context.Context, n int, k recovery.Known) ([][]byte, error) {
	open, err := s.Arbiter.OpenRecordsOf(ctx, n)
	if err != nil {
		return nil, err
	}
	finishes, err := s.Journal.Finishes(ctx, slices.Collect(maps.Keys(open))) // A regional repeat may have finished one.
	if err != nil {
		return nil, fmt.Errorf("read the finishes of slot %d: %w", n, err)
	}
	k.Open = make(map[txn.Gid][]byte, len(open))
	for gid, body := range open {
		k.Open[txn.Gid(gid)] = body
	}
	isDecisionFinished := k.Finished
	k.Finished = func(gid txn.Gid) (bool, error) {
		if _, isFinished := finishes[string(gid)]; isFinished {
			return true, nil
		}
		return isDecisionFinished(gid)
	}
	return recovery.Drive(k)
}

// decisionsIn returns neededDecisions for each of the slots, in their order.
func (s *Service) decisionsIn(ctx context.Context, slots []int, counts *[slot.Count]int, open map[int][]journal.Left) ([]map[string][]byte, []error) {
	decisions, errs := make([]map[string][]byte, len(slots)), make([]error, len(slots))
	var all sync.WaitGroup
	room := make(chan struct{}, readsAtOnce)
	for i, n := range slots {
		var gids []string
		for _, l := range open[n] {
			gids = append(gids, string(l.Gid))
		}
		room <- struct{}{}
		all.Go(func() {
			decisions[i], errs[i] = s.neededDecisions(ctx, n, counts[n], gids)
			<-room
		})
	}
	all.Wait()
	return decisions, errs
}
