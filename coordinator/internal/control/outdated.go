package control

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/region/registry"
)

// outdated returns why coordinators must not rely on a registration while the participant offers can, or "".
//
// Coordinators use only the registered capabilities, so one that an upgrade has added is unused and harmless.
// The exceptions say where the accounts are: a move would leave them behind.
func outdated(p *registry.Participant, can registry.Capabilities) string {
	had := p.Can
	switch {
	case had == nil:
		return "it was never probed"
	case had.Apply != can.Apply, had.Movable != can.Movable:
		return "its support for replicas or handovers has changed"
	case had.Databases != can.Databases:
		return fmt.Sprintf("it has %d databases", max(can.Databases, 1))
	case had.Fenced && !can.Fenced, had.Batch && !can.Batch, had.Tries && !can.Tries, had.Settle && !can.Settle, had.Hold && !can.Hold:
		return "it has lost a capability"
	case p.Compacts && !can.History:
		return "it no longer serves its compacted history"
	case p.ReplacesRows && !can.ReplaceRows:
		return "it cannot read its postings, which have no barrier rows"
	case p.Format > max(can.Format, 1):
		return fmt.Sprintf("it cannot read data format %d", p.Format)
	}
	return ""
}
