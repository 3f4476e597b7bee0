package proc

import (
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

// Shared reports whether both regions' processes use one database. p is nil for the reference wallet.
func (p *Participant) Shared() bool { return p != nil && p.Placement == "shared" }

func (p *Participant) validPlacement() error {
	if !slices.Contains([]string{"", "shared", "pinned", "replicated"}, p.Placement) {
		return fmt.Errorf("participant.placement: %q is not shared, pinned or replicated", p.Placement)
	}
	if p.Replicated != nil && p.Placement != "" && p.Placement != "replicated" {
		return fmt.Errorf("participant.placement: a %s participant cannot have participant.replicated", p.Placement)
	}
	return nil
}

func (p *Participant) registration(name string, endpoints ...string) local.Participant {
	return local.Participant{Name: name, AccountField: p.Account, Placement: p.Placement, Endpoints: endpoints}
}
