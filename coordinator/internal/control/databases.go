package control

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/registry"
)

// databases is Participants with one entry for each database of a participant that has several.
func (s *Service) databases(ctx context.Context) ([]registry.Participant, error) {
	all, err := s.Participants(ctx)
	return registry.Databases(all), err
}

// checkDatabases refuses a registration with which Lockstep would look for accounts in the wrong database.
func checkDatabases(p *registry.Participant, can *registry.Capabilities) error {
	switch {
	case p.Can != nil && p.Can.Databases != can.Databases:
		return fmt.Errorf("%s is registered with %d databases, but now has %d; accounts cannot move between databases", p.Name, max(p.Can.Databases, 1), max(can.Databases, 1))
	case can.Databases > 1 && p.AccountField == "":
		return fmt.Errorf("%s has %d databases, so it requires --account-field", p.Name, can.Databases)
	}
	return nil
}
