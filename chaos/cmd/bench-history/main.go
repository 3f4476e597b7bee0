// Command bench-history compares a payment service that has a long history with one that has a short one (coordinator/bench/README.md).
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

type options struct {
	Small    int           `help:"Orders, and buyers, in the small case." default:"10000"`
	Large    int           `help:"Orders, and buyers, in the large case." default:"1000000"`
	Only     []string      `help:"Measures to take: ${enum}. All but storage also measure throughput and memory." enum:"${measures}" default:"${measures}"`
	Duration time.Duration `help:"Length of the throughput measurement, and window of the incremental scan." default:"30s"`
	WarmUp   time.Duration `help:"Load before each measurement." default:"5s"`
	Clients  int           `help:"Concurrent clients that find the peak rate." default:"128"`
	Backlog  int           `help:"Unapplied transactions in the backlog measure." default:"1000"`
	Delay    time.Duration `help:"Time that the backlog measure adds to each database round trip." default:"20ms"`
	Bin      string        `help:"Directory of lockstep, lockstep-participants and fill-payments." default:"bin" type:"path"`
	Devctl   string        `help:"Path of devctl, which starts PostgreSQL under TMPDIR." default:"bin/devctl" type:"path"`
	Dir      string        `help:"Where the run's other files go. It must be on a disk." default:"/var/tmp" type:"path"`
	Keep     bool          `help:"Keep the logs. They are always kept after a failure."`
	Check    bool          `help:"Exit with 1 if a target is missed."`
}

// Validate rejects options that would fail after minutes of filling.
func (o *options) Validate() error {
	if o.Small < 100 || o.Large < o.Small || o.Clients < 1 || o.Backlog < 1 || o.Duration < 2*time.Second || o.WarmUp <= 0 || o.Delay <= 0 {
		return errors.New("the minimums are 100 for --small, --small for --large, and 2s for --duration; the other numbers must be positive")
	}
	return nil
}

func (o *options) selected(measure string) bool { return slices.Contains(o.Only, measure) }

// benchmark is one run.
type benchmark struct {
	options
	targets  bench.Targets
	postgres *proc.Server
	// offered is half of the small case's peak, in payments per second. Both cases get this load.
	offered float64
}

// postgresSettings let the bulk fill skip the WAL. Commits remain durable.
const postgresSettings = `
wal_level = minimal
max_wal_senders = 0
shared_preload_libraries = 'pg_stat_statements'
`

func (b *benchmark) run(ctx context.Context) (err error) {
	fmt.Printf("%s\n%s; %d cores\n", time.Now().Format(time.DateTime), proc.CompactTopology, runtime.NumCPU())
	if b.postgres, err = proc.OpenServer(ctx, b.Devctl, "postgres", false); b.postgres != nil {
		defer func() { err = errors.Join(err, b.postgres.Close()) }()
	}
	if err != nil {
		return err
	}
	if err := bench.ConfigurePostgres(ctx, b.postgres, postgresSettings); err != nil {
		return err
	}
	if slices.ContainsFunc(b.Only, func(measure string) bool { return measure != "storage" }) {
		if err := b.compare(ctx); err != nil {
			return err
		}
	}
	if !b.selected("storage") {
		return nil
	}
	fmt.Println("\n== storage")
	s := &shop{benchmark: b, orders: storageBuyers}
	if err := s.measure(ctx, []step{{"fill", true, s.fill}, {"storage", true, s.storage}, {"count the money", true, s.countMoney}}); err != nil {
		return err
	}
	b.targets.AtMost("storage per payment after retention, both regions", "%.2f kB", s.bytesPerPayment/1000, 2.5)
	return nil
}

func (b *benchmark) compare(ctx context.Context) error {
	small, large := &shop{benchmark: b, orders: b.Small}, &shop{benchmark: b, orders: b.Large, isLarge: true}
	for _, s := range []*shop{small, large} {
		fmt.Printf("\n== %d orders and buyers\n", s.orders)
		if err := s.measure(ctx, s.comparison()); err != nil {
			return err
		}
	}
	b.report(&small.results, &large.results)
	return nil
}

func main() {
	var b benchmark
	command := kong.Parse(&b.options, kong.Vars{"measures": "throughput,scan,handover,failover,backlog,verify,storage"})
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := b.run(ctx)
	stop()
	if b.Check {
		err = errors.Join(err, b.targets.Err())
	}
	command.FatalIfErrorf(err)
}
