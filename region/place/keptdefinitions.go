package place

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file keeps acknowledged definitions in the arbiter for a region that is out, and may be promoted without their origin.

const (
	// keptTable has pages under the database's name, a slash and a random id.
	keptTable    = "definitions"
	keptBytesMax = 256 << 10
)

// keptPage is a request to the route protocol.Definitions.
type keptPage struct {
	Version     int          `json:"version"`
	Definitions []definition `json:"definitions"`
}

func (p *Place) keepDefinitions(ctx context.Context, database string, page keptPage) error {
	value, err := json.Marshal(page)
	if err != nil || len(page.Definitions) == 0 {
		return err
	}
	if half := len(page.Definitions) / 2; len(value) > keptBytesMax && half > 0 {
		if err := p.keepDefinitions(ctx, database, keptPage{page.Version, page.Definitions[:half]}); err != nil {
			return err
		}
		return p.keepDefinitions(ctx, database, keptPage{page.Version, page.Definitions[half:]})
	}
	if value, err = record.Encrypt(keptTable, value); err != nil {
		return err
	}
	_, err = p.cfg.Arbiter.Put(ctx, keptTable, arbiter.Row{Key: database + "/" + rand.Text(), Value: value})
	return err
}

// ErrDefinitionsNotTaken means that a participant has opened an account differently from a kept definition.
var ErrDefinitionsNotTaken = errors.New("some accounts were opened differently")

// RestoreDefinitions gives this region's participants the kept definitions, in the order in which they were written. It may be repeated.
func (p *Place) RestoreDefinitions(ctx context.Context) error {
	table := p.registry.Table()
	if table == nil {
		return errUnknown
	}
	var skipped []string
	for _, part := range table.Databases() {
		if isSkipped, err := p.maySkip(ctx, &part); err != nil {
			return err
		} else if isSkipped {
			skipped = append(skipped, part.Name)
		}
	}
	return RestoreDefinitionsIn(ctx, p.cfg.Arbiter, p.cfg.HTTP, table, p.cfg.Self, skipped...)
}

// RestoreDefinitionsIn is Place.RestoreDefinitions for any region, without some databases.
func RestoreDefinitionsIn(ctx context.Context, a *arbiter.Arbiter, client *http.Client, table *registry.Table, region string, skipped ...string) error {
	rows, err := a.List(ctx, keptTable, "")
	if err != nil {
		return err
	}
	slices.SortFunc(rows, func(a, b arbiter.Row) int { return cmp.Compare(a.Rev, b.Rev) })
	for _, row := range rows {
		database, _, _ := strings.Cut(row.Key, "/")
		if part := table.Named(database); relaysIn(part, region) && !slices.Contains(skipped, database) {
			if err := restorePage(ctx, protocol.Client{HTTP: client, Endpoint: part.Endpoints[region]}, row.Value); err != nil {
				return fmt.Errorf("restore the account definitions of %s from the arbiter: %w", database, err)
			}
		}
	}
	return nil
}

// restorePage fails if an account was opened differently here. A change that a later one has replaced is no failure.
func restorePage(ctx context.Context, participant protocol.Client, stored []byte) error {
	var page keptPage
	raw, err := record.Decrypt(keptTable, stored)
	if err == nil {
		err = json.Unmarshal(raw, &page)
	}
	if err != nil {
		return err
	}
	var openings, changes []definition
	for _, d := range page.Definitions {
		if d.Revision == 1 {
			openings = append(openings, d)
		} else {
			changes = append(changes, d)
		}
	}
	const exactly = protocol.Definitions + "?exact=true"
	if restoreAt(ctx, participant, exactly, keptPage{page.Version, openings}) != nil {
		// The plain route passes an opening that differs. If it succeeds and the exact one fails again, the database is not at fault.
		if err := restoreAt(ctx, participant, protocol.Definitions, keptPage{page.Version, openings}); err != nil {
			return err
		}
		if err := restoreAt(ctx, participant, exactly, keptPage{page.Version, openings}); errors.Is(err, errNotStored) {
			return errors.Join(ErrDefinitionsNotTaken, err)
		} else if err != nil {
			return err
		}
	}
	return restoreAt(ctx, participant, protocol.Definitions, keptPage{page.Version, changes})
}

var errNotStored = errors.New("some definitions were not stored")

func restoreAt(ctx context.Context, participant protocol.Client, route string, page keptPage) error {
	if len(page.Definitions) == 0 {
		return nil
	}
	var answer confirmation
	switch err := participant.Post(ctx, route, page, &answer); {
	case err != nil:
		return err
	case len(answer.Refused) > 0:
		return fmt.Errorf("%w: %q", ErrDefinitionsNotTaken, answer.Refused)
	case len(answer.Delivered) < len(page.Definitions):
		return fmt.Errorf("%w: %q", errNotStored, answer.Failed)
	}
	return nil
}

// DropDefinitions removes the kept definitions unless a region is covered. The roster is read after the list, and a region that
// is covered later has been current since, so it has them.
func (p *Place) DropDefinitions(ctx context.Context) error {
	rows, err := p.cfg.Arbiter.List(ctx, keptTable, "")
	if err != nil || len(rows) == 0 {
		return err
	}
	if roster, _, err := p.readRoster(ctx); err != nil || roster.AnyCovered() {
		return err
	}
	var deletions errgroup.Group
	deletions.SetLimit(16)
	for _, row := range rows {
		deletions.Go(func() error { return p.cfg.Arbiter.Delete(ctx, keptTable, row.Key, row.Rev) })
	}
	return deletions.Wait()
}
