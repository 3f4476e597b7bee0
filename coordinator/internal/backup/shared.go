package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file backs up participants that share a database, as the payment service's two do. They get one dump.

// gatewaySuffix turns the payment service's barrier schema into the default one of its second participant.
const gatewaySuffix = "_gateway"

// mergeShared leaves one participant for each database, and notes the others in it.
func mergeShared(ctx context.Context, participants map[string]*database) error {
	names := slices.Sorted(maps.Keys(participants))
	for i, name := range names {
		db := participants[name]
		for _, other := range names[i+1:] {
			if db == nil || participants[other] == nil || !db.sameAs(participants[other]) {
				continue
			}
			if db.shared == nil {
				db.shared = map[string]string{}
			}
			db.shared[other] = participants[other].barrier
			delete(participants, other)
		}
	}
	for name, db := range participants {
		if err := db.requireBothHalves(ctx); err != nil {
			return fmt.Errorf("participant %s: %w; no backup was written", name, err)
		}
	}
	return nil
}

// barriers returns the distinct barrier schemas of the database's participants.
func (d *database) barriers() []string {
	all := slices.AppendSeq([]string{d.barrier}, maps.Values(d.shared))
	slices.Sort(all)
	return slices.Compact(all)
}

// requireBothHalves refuses to copy a participant's tables without its fences. A region seeded from them would act as their home.
func (d *database) requireBothHalves(ctx context.Context) error {
	for _, schema := range d.barriers() {
		other, isGateway := strings.CutSuffix(schema, gatewaySuffix)
		table := "shop_outbox"
		if !isGateway {
			other, table = schema+gatewaySuffix, "gateway_outbox"
		}
		if d.engine == sqlite || slices.Contains(d.barriers(), other) {
			continue
		}
		var found int
		own := map[string]string{postgres: "current_schema()", mysql: "DATABASE()"}[d.engine]
		query := fmt.Sprintf("SELECT count(*) FROM information_schema.tables WHERE table_schema = '%s' AND table_name = 'lockstep_fence' OR table_schema = %s AND table_name = '%s'", other, own, table)
		if err := d.queryRow(ctx, query, &found); err != nil {
			return fmt.Errorf("look for a second barrier: %w", err)
		}
		if found == 2 {
			return fmt.Errorf("the database also has the payment service's other participant; give it the same --participant-db, and --barrier-schema NAME=%s", other)
		}
	}
	return nil
}
