package main

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
)

// hot orders its rounds symmetrically, so that the growing tables favor neither side.
func (b *benchmark) hot(ctx context.Context, s *shop) error {
	windows := map[int]bench.Window{}
	for _, merchants := range []int{checkout.Merchants, 1, 1, checkout.Merchants} {
		w, err := s.client.Workload(merchants).Run(ctx, b.Clients, b.Duration/2)
		if err != nil {
			return err
		}
		windows[merchants] = windows[merchants].Add(w)
	}
	one, all := windows[1], windows[checkout.Merchants]
	fmt.Printf("payments at %d merchants: %s\npayments at one merchant: %s\n", checkout.Merchants, all, one)
	b.targets.AtLeast("all orders at one merchant, against twenty merchants", "%.2f", one.PerSecond()/all.PerSecond(), 0.9)
	return nil
}
