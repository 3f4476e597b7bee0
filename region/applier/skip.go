package applier

import (
	"context"
	"fmt"
)

// skip ends the effects that a database no longer needs, so that they hold back neither the chain's position nor the journal's trimming.
func (a *Applier) skip(ctx context.Context, w *work) error {
	if a.cfg.Skips == nil {
		return nil
	}
	table, isSkipped := a.cfg.Table(), map[string]bool{}
	for _, p := range w.window {
		for _, e := range p.effects {
			if e.done || e.call == nil {
				continue
			}
			part, _ := table.Split(e.tx.State.Branches[e.branch].Confirm)
			if part == nil {
				continue
			}
			database := part.DatabaseOf(e.call.AccountSlot)
			if _, wasAsked := isSkipped[database.Name]; !wasAsked {
				skips, err := a.cfg.Skips(ctx, database)
				if err != nil {
					return fmt.Errorf("read whether %s is set aside: %w", database.Name, err)
				}
				isSkipped[database.Name] = skips
			}
			e.done = isSkipped[database.Name]
		}
	}
	return nil
}
