package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// historyCmd compares a payment service that has a long history with one that has a short one.
type historyCmd struct {
	*common  `kong:"-"`
	Small    int           `help:"Orders, and buyers, in the small case." default:"10000"`
	Large    int           `help:"Orders, and buyers, in the large case. 0 leaves it out." default:"1000000"`
	Only     []string      `help:"Measures to take: ${enum}. All but storage also measure throughput and memory." enum:"${measures}" default:"${measures}"`
	Duration time.Duration `help:"Length of the throughput measurement, and window of the incremental scan." default:"30s"`
	WarmUp   time.Duration `help:"Load before each measurement." default:"5s"`
	Clients  int           `help:"Concurrent clients that find the peak rate." default:"128"`
	Backlog  int           `help:"Unapplied transactions in the backlog measure." default:"1000"`
	Delay    time.Duration `help:"Time that the backlog measure adds to each database round trip." default:"20ms"`
	RTT      time.Duration `help:"Round-trip time to add between the regions." name:"rtt"`
	Buffers  int           `help:"PostgreSQL's shared buffers in MB. By default the indexes of the larger case fit, as docs/databases.md advises." placeholder:"MB"`

	postgres *proc.Server
}

// Validate rejects options that would fail after minutes of filling.
func (b *historyCmd) Validate() error {
	if b.Small < 100 || b.Large < b.Small && b.Large != 0 || b.RTT < 0 || b.Buffers < 0 || b.Clients < 1 || b.Backlog < 1 || b.Duration < 2*time.Second || b.WarmUp <= 0 || b.Delay <= 0 {
		return errors.New("the minimums are 100 for --small, --small for --large, and 2s for --duration; the other numbers must be positive")
	}
	return nil
}

func (b *historyCmd) selected(measure string) bool { return slices.Contains(b.Only, measure) }

// postgresSettings let the bulk fill skip the WAL, and leave checkpoints to their timer. Commits remain durable.
const postgresSettings = `
wal_level = minimal
max_wal_senders = 0
max_wal_size = 16GB
` + statementSettings

// Run takes the selected measures.
func (b *historyCmd) Run(ctx context.Context) error {
	fmt.Printf("%s; the arbiter has three members; %v between the sites; %d MB of shared buffers\n", proc.CompactTopology, b.RTT, b.buffersMB())
	return b.withPostgres(ctx, fmt.Sprintf("%s\nshared_buffers = %dMB\n", postgresSettings, b.buffersMB()), func(server *proc.Server) error {
		b.postgres = server
		return b.run(ctx)
	})
}

func (b *historyCmd) run(ctx context.Context) error {
	if slices.ContainsFunc(b.Only, func(measure string) bool { return measure != "storage" }) {
		if err := b.compare(ctx); err != nil {
			return err
		}
	}
	if !b.selected("storage") {
		return nil
	}
	fmt.Println("\n== storage")
	s := &historyCase{historyCmd: b, orders: storageBuyers}
	if err := s.measure(ctx, []step{{"fill", true, s.fill}, {"storage", true, s.storage}, {"count the money", true, s.countMoney}}); err != nil {
		return err
	}
	b.targets.AtMost("storage per payment after retention, both regions", "%.2f kB", s.bytesPerPayment/1000, 2.5)
	return nil
}

func (b *historyCmd) compare(ctx context.Context) error {
	small, large := &historyCase{historyCmd: b, orders: b.Small}, &historyCase{historyCmd: b, orders: b.Large, isLarge: true}
	for _, s := range []*historyCase{small, large} {
		fmt.Printf("\n== %d orders and buyers\n", s.orders)
		if err := s.measure(ctx, s.comparison()); err != nil {
			return err
		}
		if b.Large == 0 {
			b.reportLimits(&small.results)
			return nil
		}
	}
	b.report(&small.results, &large.results)
	return nil
}
