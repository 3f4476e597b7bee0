package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/internal/fill"
	"github.com/lockstep-tx/lockstep/chaos/internal/planted"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file has the phases that measure the background scanner. None of them starts a scan.

const (
	recentLimit = time.Minute
	// ordinaryClients leaves room for a payment that waits.
	ordinaryClients = 32
)

// underLoad runs f while clients pay at a rate.
func underLoad(ctx context.Context, client *checkout.Client, clients int, perSecond rate.Limit, f func(*bench.Load) error) error {
	load := bench.StartLoad(ctx, clients, perSecond, client.Workload(checkout.Merchants).Operation)
	return errors.Join(f(load), load.Stop())
}

// withAlteredShop is withShop without its count of the money, which the alterations would fail.
func (b *benchmark) withAlteredShop(ctx context.Context, f func(*shop) error) error {
	return b.withDeployment(ctx, b.Bin, proc.JoinedPayments(nil), func(d *proc.Deployment) error {
		client, err := checkout.Open(ctx, participantURLs(d), nil, b.Buyers)
		if err != nil {
			return err
		}
		return f(&shop{d, client})
	})
}

// verification measures the scanner at the peak, and then the peak without it.
func (b *benchmark) verification(ctx context.Context) error {
	return b.withAlteredShop(ctx, func(s *shop) error {
		var with, without bench.Window
		err := underLoad(ctx, s.client, b.Clients, rate.Inf, func(load *bench.Load) (err error) {
			if err := b.soak(ctx, planted.ScannerOf(s.Regions[0])); err != nil {
				return err
			}
			if with, err = load.During(func() error { return b.rateWindow(ctx, s) }); err != nil {
				return err
			}
			return b.detectRecent(ctx, s, "at the peak")
		})
		if err != nil {
			return err
		}
		for _, r := range s.Regions {
			r.Coordinators[0].With("--drift-scan=off")
			if err := errors.Join(r.Coordinators[0].Terminate(ctx), r.Coordinators[0].Start(ctx)); err != nil {
				return err
			}
		}
		err = underLoad(ctx, s.client, b.Clients, rate.Inf, func(load *bench.Load) (err error) {
			if err := bench.Sleep(ctx, b.Duration); err != nil {
				return err
			}
			without, err = load.During(func() error { return bench.Sleep(ctx, 2*b.Duration) })
			return err
		})
		if err == nil {
			fmt.Printf("with verification: %s\nwithout: %s\n", with, without)
			b.targets.AtLeast("peak rate with verification, against without", "%.2f", with.PerSecond()/without.PerSecond(), 0.9)
		}
		return err
	})
}

// rateWindow is long enough for every periodic part of the scanner.
func (b *benchmark) rateWindow(ctx context.Context, s *shop) error {
	profiled := make(chan error, 1)
	go func() { profiled <- b.profile(ctx, s) }()
	return errors.Join(bench.Sleep(ctx, 2*b.Duration), <-profiled)
}

// soak samples the age of the verified-up-to time. It has grown if the last third exceeds the one before by more than the scanner's interval.
func (b *benchmark) soak(ctx context.Context, s planted.Scanner) error {
	const sampleEvery, interval = 5 * time.Second, 10
	var ages []float64
	for began := time.Now(); time.Since(began) < b.Soak; {
		if err := bench.Sleep(ctx, sampleEvery); err != nil {
			return err
		}
		verified, err := s.Verified(ctx)
		if err != nil {
			return err
		}
		ages = append(ages, time.Since(verified).Seconds())
	}
	third := len(ages) / 3
	middle, last := slices.Max(ages[third:2*third+1]), slices.Max(ages[2*third:])
	b.targets.Report(fmt.Sprintf("greatest age of verified-up-to in the last third of %v", b.Soak), fmt.Sprintf("%.0f s", last), "under 60 s", last < 60)
	b.targets.AtMost("its growth since the middle third", "%.0f s", last-middle, interval)
	return nil
}

// detectRecent alters rows that are already verified, which is the harder case. The rounds cover the scanner's cycle.
func (b *benchmark) detectRecent(ctx context.Context, s *shop, load string) error {
	const rounds, apart = 4, 8 * time.Second
	scanner := planted.ScannerOf(s.Regions[0])
	verified, err := scanner.Verified(ctx)
	if err != nil {
		return err
	}
	var all []*planted.Alteration
	for round := range rounds {
		more, err := planted.AlterRecent(ctx, s.Regions[round%2], verified.Add(-time.Duration(round)*apart), "")
		if err != nil {
			return err
		}
		all = append(all, more...)
		next := time.Now().Add(apart)
		if err := errors.Join(scanner.Await(ctx, all, next), bench.Sleep(ctx, time.Until(next))); err != nil {
			return err
		}
	}
	if err := scanner.Await(ctx, all, time.Now().Add(2*recentLimit)); err != nil {
		return err
	}
	return b.reportDetection(ctx, scanner, load, all, recentLimit)
}

// detection moves all of east's slots away and back at an ordinary load, and then alters recent rows.
func (b *benchmark) detection(ctx context.Context) error {
	return b.withAlteredShop(ctx, func(s *shop) error {
		return underLoad(ctx, s.client, ordinaryClients, 40, func(*bench.Load) error {
			scanner := planted.ScannerOf(s.Regions[0])
			for _, move := range [][]string{{"handover", "--from", "east", "--to", "west"}, {"failback", "--from", "west", "--to", "east"}} {
				if err := scanner.AwaitVerified(ctx, time.Now()); err != nil {
					return err
				}
				if out, err := s.Tool(ctx, slices.Concat([]string{"region"}, move, []string{"--context", s.Regions[0].File})...); err != nil {
					return fmt.Errorf("region %s: %w\n%s", move[0], err, out)
				}
			}
			if err := scanner.AwaitVerified(ctx, time.Now().Add(30*time.Second)); err != nil {
				return err
			}
			return errors.Join(b.reportDetection(ctx, scanner, "during two handovers", nil, 0), b.detectRecent(ctx, s, "at 40 a second"))
		})
	})
}

// balances alters idle balances in deployments of each size.
func (b *benchmark) balances(ctx context.Context) error {
	for _, buyers := range b.Idle {
		topology := &proc.Compact{Postgres: b.postgres, Service: proc.JoinedPayments(nil), LateGateway: true}
		if err := b.withTopology(ctx, b.Bin, topology, func(d *proc.Deployment) error {
			if err := fill.Orders(ctx, d, b.postgres, buyers); err != nil {
				return err
			}
			client := checkout.Existing(participantURLs(d), b.Buyers)
			return underLoad(ctx, client, ordinaryClients, 30, func(*bench.Load) error { return b.detectBalances(ctx, d, buyers) })
		}); err != nil {
			return fmt.Errorf("%d buyers: %w", buyers, err)
		}
	}
	return nil
}

// detectBalances alters buyers all over the order of ids, soon after a sweep has begun. The first of them then waits for a whole round.
func (b *benchmark) detectBalances(ctx context.Context, d *proc.Deployment, buyers int) error {
	scanner, limit := planted.ScannerOf(d.Regions[0]), 90*time.Second
	if buyers > 10_000 {
		limit = 15 * time.Minute
	}
	if err := scanner.AwaitVerified(ctx, time.Now()); err != nil {
		return err
	}
	const statement = `UPDATE shop_account SET state = regexp_replace(state, '[0-9]{9,}', '7') WHERE id = $1 RETURNING '', id`
	var all []*planted.Alteration
	for tenth := 1; tenth < 10; tenth++ {
		buyer := max(tenth*buyers/10, b.Buyers+tenth) // The clients use the first --buyers.
		a, err := planted.Alter(ctx, d.Regions[tenth%2].DB, "an idle balance is altered", statement, fmt.Sprintf("buyer:{buyer%d}", buyer))
		if err != nil {
			return err
		}
		all = append(all, a)
	}
	if err := scanner.Await(ctx, all, time.Now().Add(limit+time.Minute)); err != nil {
		return err
	}
	return b.reportDetection(ctx, scanner, fmt.Sprintf("among %d", buyers), all, limit)
}

// reportDetection prints the longest time of each kind of alteration, and counts the findings that none of them explains.
func (b *benchmark) reportDetection(ctx context.Context, s planted.Scanner, load string, all []*planted.Alteration, limit time.Duration) error {
	var kinds []string
	for _, a := range all {
		if !slices.Contains(kinds, a.What) {
			kinds = append(kinds, a.What)
		}
	}
	for _, kind := range kinds {
		ofKind := slices.DeleteFunc(slices.Clone(all), func(a *planted.Alteration) bool { return a.What != kind })
		longest := slices.MaxFunc(ofKind, func(x, y *planted.Alteration) int { return int(x.Took - y.Took) }).Took
		got := fmt.Sprintf("%.0f s", longest.Seconds())
		missed := slices.ContainsFunc(ofKind, func(a *planted.Alteration) bool { return a.Took == 0 })
		if missed {
			got = "not found"
		}
		b.targets.Report(fmt.Sprintf("%s %s, longest of %d", kind, load, len(ofKind)), got, fmt.Sprintf("at most %.0f s", limit.Seconds()), !missed && longest <= limit)
	}
	findings, err := s.Unexplained(ctx, all)
	for _, f := range findings[:min(len(findings), 5)] {
		fmt.Printf("false finding: %s in %s: %s\n", f.Class, f.Region, f.Text)
	}
	b.targets.AtMost("false findings "+load, "%.0f", float64(len(findings)), 0)
	return err
}
