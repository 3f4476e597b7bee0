package main

import (
	"context"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// journals compares the peak with four journal databases in each region against that with one.
func (b *benchmark) journals(ctx context.Context) error {
	one, four := b.current(), b.current()
	one.title, four.title = "one journal", "four journals"
	four.topology.Journals = 4
	var share float64
	c, err := b.alternate(ctx, one, four, func(ctx context.Context, s *shop) (cost, error) {
		result, err := b.peakCost(ctx, s)
		databases := s.Regions[0].Journals()
		if err != nil || len(databases) == 1 {
			return result, err
		}
		var rows, most, all float64
		for _, address := range databases {
			if err := bench.Query(ctx, address, "SELECT count(*) FROM lockstep_journal", []any{&rows}, nil); err != nil {
				return result, err
			}
			most = max(most, rows)
			all += rows
		}
		share = max(share, most/all)
		return result, nil
	})
	if err == nil {
		b.targets.AtMost("the busiest of four journals' share of the rows", "%.2f", share, 0.3)
		b.targets.AtLeast("peak rate with four journals, against one", "%.2f", c.ratio(cost.PerSecond), 0.85)
	}
	return err
}
