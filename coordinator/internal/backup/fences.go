package backup

import (
	"context"
	"fmt"
)

// barrierTable returns the qualified name of one of the barrier's tables.
func (d *database) barrierTable(name string) string {
	switch {
	case d.engine != sqlite:
		return d.barrier + "." + name
	case d.barrier == DefaultBarrierSchema:
		return name
	}
	return d.barrier + "_" + name
}

// checkRegion refuses a replicated participant's database if its fences are another region's.
//
// An epoch ends in its owner's index, and a database becomes a slot's home only at an epoch of its own region.
// Epochs up to 100 name no region. A database without homes is foreign if it is a replica of this region's slots.
func (d *database) checkRegion(ctx context.Context, region string, index int) error {
	var own, foreign, replicas int
	query := fmt.Sprintf(`SELECT
		count(CASE WHEN NOT copied AND home_epoch > 100 AND home_epoch %% 100 = %[1]d THEN 1 END),
		count(CASE WHEN NOT copied AND home_epoch > 100 AND home_epoch %% 100 <> %[1]d THEN 1 END),
		count(CASE WHEN copied AND epoch > 100 AND epoch %% 100 = %[1]d AND home_epoch <> epoch THEN 1 END) FROM %[2]s`, index, d.barrierTable("lockstep_fence"))
	switch err := d.queryRow(ctx, query, &own, &foreign, &replicas); {
	case err != nil:
		return fmt.Errorf("read the fences; check the URL, --barrier-schema and the user's grants: %w", err)
	case foreign > own:
		return fmt.Errorf("the database is not region %s's: it is the home of %d slots of another region", region, foreign)
	case own == 0 && replicas > 0:
		return fmt.Errorf("the database is not region %s's, or has not adopted its slots yet: it has only replicas of them", region)
	}
	return nil
}
