package control

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file decides which version of its own data format a participant may write.
//
// The version is part of the registration, so all regions get it from one place. It rises only if every endpoint reports that it
// can read the new version, and only after each has marked its database so that older releases refuse it. It never falls.

// planFormat sets p.Format. readable is the newest version that all of its endpoints can read.
func planFormat(p *registry.Participant, readable int, isNew, upgrade bool) error {
	switch {
	case p.Format > readable:
		return fail(Conflict, Action{Kind: ListParticipants},
			"nothing was changed: %s writes data format %d, which one of its endpoints cannot read; upgrade that endpoint", p.Name, p.Format)
	case upgrade && readable == 0 && !p.Compacts:
		return fail(Conflict, Action{Kind: ListParticipants},
			"nothing was changed: not every endpoint of %s offers a newer data format; upgrade it in every region first", p.Name)
	case isNew, upgrade:
		p.Format = readable
	}
	return nil
}

// requireEqualEndpoints refuses an upgrade that would leave out the newest format, because only some regions offer it.
func (s Registry) requireEqualEndpoints(ctx context.Context, p *registry.Participant) error {
	var behind []string
	for _, region := range slices.Sorted(maps.Keys(p.Endpoints)) {
		can, err := place.Probe(ctx, s.participants(0), p.Endpoints[region])
		if err != nil {
			return fail(Unavailable, Action{Kind: CheckParticipant, Endpoint: p.Endpoints[region]}, "nothing was changed: the endpoint in region %s does not answer: %w", region, err)
		}
		if !can.ReplaceRows {
			behind = append(behind, region)
		}
	}
	if len(behind) == 0 || len(behind) == len(p.Endpoints) {
		return nil
	}
	return fail(Conflict, Action{Kind: ListParticipants}, "nothing was changed: %s runs an older release in %s; upgrade it in every region first", p.Name, strings.Join(behind, ", "))
}

// markFormat has every endpoint record p.Format in its database. It must succeed before p is stored.
func (s Registry) markFormat(ctx context.Context, p *registry.Participant) error {
	if p.Format == 0 {
		return nil
	}
	for _, database := range p.Databases() {
		for _, region := range slices.Sorted(maps.Keys(database.Endpoints)) {
			body := fmt.Appendf(nil, `{"version":%d}`, p.Format)
			if _, err := s.callParticipant(ctx, http.MethodPost, database.Endpoints[region], protocol.Format, body); err != nil {
				return fmt.Errorf("the registration was not changed: %s in %s could not record data format %d: %w", database.Name, region, p.Format, err)
			}
		}
	}
	return nil
}

// enableHistory has every endpoint mark its database for compaction. It must succeed before p is stored.
// If a database user may not do that, the participant keeps its history, unless the operator has asked for the upgrade.
func (s Registry) enableHistory(ctx context.Context, p *registry.Participant, required bool) error {
	if !p.Compacts {
		return nil
	}
	var all errgroup.Group
	for _, database := range p.Databases() {
		for region, endpoint := range database.Endpoints {
			all.Go(func() error {
				if _, err := history.Ask[history.Progress](ctx, s.historyAt(endpoint), history.DoEnable, history.Enabling{ReplaceRows: p.ReplacesRows}); err != nil {
					return fmt.Errorf("the registration was not changed: %s in %s could not enable compaction: %w", database.Name, region, err)
				}
				return nil
			})
		}
	}
	err := all.Wait()
	if adminclient.HasStatus(err, http.StatusConflict) && !required {
		p.Compacts = false
		p.ReplacesRows = false
		return nil
	}
	return err
}
