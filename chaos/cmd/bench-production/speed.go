package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/coordinator/bench/stats"
)

type speedCmd struct {
	Clients    int           `help:"Concurrent clients, over all regions." default:"128"`
	Accounts   int           `help:"Funded accounts." default:"20000"`
	WarmUp     time.Duration `help:"Load before each measurement." default:"15s"`
	Duration   time.Duration `help:"Length of each measurement, and of the Kafka outage." default:"60s"`
	MaxBacklog float64       `help:"Pause the clients while more events than this wait for the replicas." default:"5000"`
	Profile    string        `help:"Write a CPU profile of one coordinator in each measurement to this directory." type:"existingdir" placeholder:"DIR"`
}

const pollEvery = time.Second

// Run measures one region, then two.
func (c *speedCmd) Run(ctx context.Context, o *options) error {
	var rates [3]float64
	for _, regions := range []int{1, 2} {
		err := o.with(ctx, regions, c.Accounts, func(e *environment) error {
			l := e.startLoad(ctx, c.Clients, rate.Inf)
			w, err := c.measure(ctx, e, l)
			if rates[regions] = w.perSecond(); err == nil && regions == 2 {
				o.target("two regions with replicas, against one region", fmt.Sprintf("%.2f", rates[2]/rates[1]), "0.6", rates[2]/rates[1] >= 0.6)
				err = c.drain(ctx, o, e, l, rates[2]/2)
			}
			return errors.Join(err, e.finish(ctx, l))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// keepUp holds the clients back whenever the replicas are too far behind. It returns the backlogs that it saw.
func (c *speedCmd) keepUp(ctx context.Context, e *environment, l *load, d time.Duration) (backlogs []float64, _ error) {
	defer l.held.Store(false)
	for end := time.Now().Add(d); time.Now().Before(end); {
		events, err := e.backlog(ctx)
		l.held.Store(events > c.MaxBacklog)
		if backlogs, err = append(backlogs, events), errors.Join(err, sleep(ctx, pollEvery)); err != nil {
			return nil, err
		}
	}
	return backlogs, nil
}

func (c *speedCmd) measure(ctx context.Context, e *environment, l *load) (w window, err error) {
	if _, err := c.keepUp(ctx, e, l, c.WarmUp); err != nil {
		return w, err
	}
	before, err := e.usage(ctx)
	if err != nil {
		return w, err
	}
	var backlogs []float64
	var profile errgroup.Group
	profile.Go(func() error { return c.profile(ctx, e) })
	w, err = l.during(func() (err error) { backlogs, err = c.keepUp(ctx, e, l, c.Duration); return err })
	after, usageErr := e.usage(ctx)
	if err = errors.Join(err, usageErr, profile.Wait()); err != nil {
		return w, err
	}
	if len(w.latencies) == 0 {
		return w, errors.New("no payment was committed")
	}
	fmt.Printf("%d region(s), %d clients: %s\n", len(e.regions), c.Clients, w)
	if len(e.regions) > 1 {
		fmt.Printf("events waiting for the replicas: first %.0f, p50 %.0f, p99 %.0f, last %.0f\n", backlogs[0], stats.Percentile(backlogs, 50), stats.Percentile(backlogs, 99), backlogs[len(backlogs)-1])
	}
	return w, e.printCost(before, after, w)
}

func (c *speedCmd) profile(ctx context.Context, e *environment) error {
	if c.Profile == "" {
		return nil
	}
	url := fmt.Sprintf("https://%s/debug/pprof/profile?seconds=%.0f", e.regions[0].Secured.Admin[0], c.Duration.Seconds()/2)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	profile, err := e.fetch(request)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.Profile, fmt.Sprintf("coordinator-%d-regions.pprof", len(e.regions))), profile, 0o600)
}

// drain pauses both brokers under a steady load, and measures that load until the replicas have caught up.
func (c *speedCmd) drain(ctx context.Context, o *options, e *environment, l *load, perSecond float64) error {
	l.limit.SetLimit(rate.Limit(perSecond))
	if err := sleep(ctx, c.WarmUp); err != nil {
		return err
	}
	signal := func(s syscall.Signal) error {
		return errors.Join(e.regions[0].Broker.Signal(s), e.regions[1].Broker.Signal(s))
	}
	outage, err := l.during(func() error {
		return errors.Join(signal(syscall.SIGSTOP), sleep(ctx, c.Duration), signal(syscall.SIGCONT))
	})
	if err != nil {
		return err
	}
	// The ledgers show the real backlog. The lag metrics learn of it only after the brokers answer again.
	draining, err := l.during(func() error {
		for deadline := time.Now().Add(10 * c.Duration); time.Now().Before(deadline); {
			committed := l.committed.Load()
			east, eastErr := totalsOf(ctx, e.regions[0])
			west, westErr := totalsOf(ctx, e.regions[1])
			if err := errors.Join(eastErr, westErr, sleep(ctx, pollEvery)); err != nil || float64(committed-min(east.debits, west.debits)) < 2*perSecond {
				return err
			}
		}
		return errors.New("the backlog did not drain")
	})
	if err != nil {
		return err
	}
	fmt.Printf("without Kafka, at half load: %s\nuntil the replicas were within 2 s of load: %s\n", outage, draining)
	ratio := draining.perSecond() / perSecond
	o.target("live throughput while the backlog drains, against half load", fmt.Sprintf("%.2f", ratio), "0.8", ratio >= 0.8)
	return nil
}
