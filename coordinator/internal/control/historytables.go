package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// copyHistoryTables gives a new region the sidecars' history rows that no posting has brought.
// A failed copy is only reported, because the scan that follows names the missing rows.
func (s Membership) copyHistoryTables(ctx context.Context, region string, progress func(string)) error {
	databases, err := s.databasesToFill(ctx)
	if err != nil {
		return err
	}
	for _, p := range databases {
		if p.EffectivePlacement() != registry.Replicated || p.Can == nil || !p.Can.History || p.Endpoints[region] == "" {
			continue
		}
		for _, source := range slices.Sorted(maps.Keys(p.Endpoints)) {
			if source == region {
				continue
			}
			copied := 0
			tables := history.Tables{Source: s.historyAt(p.Endpoints[source]), Target: s.historyAt(p.Endpoints[region])}
			err := tables.CopyAll(ctx, func(page history.RowPage) { copied += page.Copied })
			answer, isAnswer := errors.AsType[*protocol.StatusError](err)
			switch hasNoTables := isAnswer && answer.Code == http.StatusBadRequest; {
			case err != nil && !hasNoTables:
				progress(fmt.Sprintf("the history tables of %s were not copied from %s%s", p.Name, source, because(err)))
			case copied > 0:
				progress(fmt.Sprintf("copied %d history rows of %s from %s", copied, p.Name, source))
			}
		}
	}
	return nil
}
