package registry

import (
	"context"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// tenantTable has a second copy of each participant's tenants, one per line. An older release drops them when it rewrites a
// registration, which would admit every caller. The copy outlives the registration, so registering again admits no new tenant.
const tenantTable = "participant-tenants"

// tenantRows returns the rows to write together with a registration.
func tenantRows(ctx context.Context, a *arbiter.Arbiter, p *Participant) ([]arbiter.In, error) {
	if len(p.Tenants) == 0 {
		return nil, nil
	}
	row, err := a.Get(ctx, tenantTable, p.Name)
	row.Value = []byte(strings.Join(p.Tenants, "\n"))
	return []arbiter.In{{Table: tenantTable, Row: row}}, err
}

// restoreTenants fills in the tenants of registrations that lack them.
func restoreTenants(ctx context.Context, a *arbiter.Arbiter, list []Participant) error {
	if !slices.ContainsFunc(list, func(p Participant) bool { return len(p.Tenants) == 0 }) {
		return nil
	}
	rows, err := a.List(ctx, tenantTable, "")
	for _, row := range rows {
		if i := slices.IndexFunc(list, func(p Participant) bool { return p.Name == row.Key }); i >= 0 {
			list[i].Tenants = strings.Split(string(row.Value), "\n")
		}
	}
	return err
}
