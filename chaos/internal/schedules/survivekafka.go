package schedules

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// This file watches the regions' readiness and the replicas' lag while Kafka is down.

const (
	// probeEvery is the pause between two probes of a region, and replicasEvery that between two readings of the replicas.
	probeEvery    = 500 * time.Millisecond
	replicasEvery = 100 * time.Millisecond
)

// stopsOnlyKafka reports whether a scenario has no other fault than that of one region's Kafka.
func (f Fault) stopsOnlyKafka() bool { return f.Outage == kafkaOutage || f.Outage == hungKafkaOutage }

// lastWithoutKafka waits for the duration of the outage. Every region must stay ready, and its payments must reach every replica.
func (u *unattended) lastWithoutKafka(ctx context.Context, duration time.Duration) error {
	lags, end := make([]time.Duration, u.Regions), time.Now().Add(duration)
	unreadyBefore := make([]int64, u.Regions)
	for i := range u.Regions {
		unreadyBefore[i] = u.unreadyChecks[i].Load()
	}
	probes, ctx := errgroup.WithContext(ctx)
	for i := range u.Regions {
		probes.Go(func() (err error) {
			lags[i], err = u.greatestLag(ctx, i, end)
			return err
		})
	}
	if err := probes.Wait(); err != nil {
		return err
	}
	for i, region := range regionNames[:u.Regions] {
		u.outcome.Measures.Lag = max(u.outcome.Measures.Lag, lags[i])
		if n := u.unreadyChecks[i].Load() - unreadyBefore[i]; n > 0 {
			return &Violation{"every region stays ready while Kafka is down", fmt.Errorf("%s has failed %d health checks", region, n)}
		}
		u.effect("%s stayed ready, and its payments reached every replica within %.1f s", region, lags[i].Seconds())
	}
	return nil
}

// greatestLag lets a new buyer in a region's initial slots pay until end. It times each payment from its answer until every region has posted it.
// The journal's append follows the answer, so the lag after that append is no greater.
func (p *player) greatestLag(ctx context.Context, region int, end time.Time) (greatest time.Duration, _ error) {
	name, opened := regionNames[region], p.newOpening(region)
	if err := p.requireAnswer(ctx, name, opened, history.Committed); err != nil {
		return 0, err
	}
	for left := opened.amount; greatest == 0 || time.Now().Before(end); left-- {
		if left == 0 {
			rest, err := p.greatestLag(ctx, region, end)
			return max(greatest, rest), err
		}
		if err := p.requireAnswer(ctx, name, p.newOrder(bill, opened.from, p.region(name).Accounts[0], 1), history.Committed); err != nil {
			return 0, err
		}
		answered := time.Now()
		if err := p.awaitReplicas(ctx, opened.from, opened.amount-left+1); err != nil {
			return 0, err
		}
		greatest = max(greatest, time.Since(answered))
		if err := bench.Sleep(ctx, probeEvery); err != nil {
			return 0, err
		}
	}
	return greatest, nil
}

// awaitReplicas waits until every region has posted a buyer's payments. It polls faster than await, because it is timed.
func (p *player) awaitReplicas(ctx context.Context, buyer string, paid int64) error {
	for region, deadline := 0, time.Now().Add(p.HangAfter); region < p.Regions; {
		balances, err := p.http.Balances(ctx, p.shopURL(region))
		posted := balances["paid by buyer "+buyer]
		if err == nil && posted == paid {
			region++
			continue
		}
		if time.Now().After(deadline) {
			return &Violation{"replicas follow while Kafka is down", errors.Join(fmt.Errorf("%s has paid %d in %s, want %d", buyer, posted, regionNames[region], paid), err)}
		}
		if err := bench.Sleep(ctx, replicasEvery); err != nil {
			return err
		}
	}
	return nil
}
