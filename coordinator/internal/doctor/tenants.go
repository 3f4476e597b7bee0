package doctor

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// tenants warns about participants that every caller may use.
func (r *report) tenants(ctx context.Context, arb *arbiter.Arbiter) {
	table, err := registry.Load(ctx, arb)
	if !r.require(err, "participants", "read from the arbiter", "Check the arbiter.") {
		return
	}
	for _, p := range table.All() {
		r.expect(len(p.Tenants) > 0, Warn, "tenants of "+p.Name, cmp.Or(strings.Join(p.Tenants, ", "), "every caller may use it"),
			fmt.Sprintf("Run lockstep participant set %s --tenant NAME.", p.Name))
	}
}
