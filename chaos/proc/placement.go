package proc

import (
	"fmt"
	"slices"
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

// registration returns the arguments of lockstep participant set that describe the participant.
func (p *Participant) registration() []string {
	args := []string{"--account-field", p.Account}
	if p.Placement != "" {
		args = append(args, "--placement", p.Placement)
	}
	return args
}
