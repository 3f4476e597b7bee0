package place

import (
	"context"
	"errors"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// adopt adopts one released slot.
func (p *Place) adopt(ctx context.Context, part *registry.Participant, m engine.Move) error {
	var errs adoptionErrors
	p.adoptReleased(ctx, part, []engine.Move{m}, &errs)
	return errors.Join(errs.list...)
}
