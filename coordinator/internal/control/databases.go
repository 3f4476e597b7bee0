package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// databases is Participants with one entry for each database of a participant that has several.
func (s deployment) databases(ctx context.Context) ([]registry.Participant, error) {
	all, participantsErr := s.Participants(ctx)
	left, err := s.spared(ctx)
	return withoutDatabases(registry.Databases(all), left.unchecked), errors.Join(participantsErr, err)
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

// planDatabases completes can for a participant that has only gRPC endpoints, which are not probed. declared is 0 to keep the number.
func planDatabases(p *registry.Participant, can *registry.Capabilities, declared int) error {
	probed := slices.ContainsFunc(slices.Collect(maps.Values(p.Endpoints)), registry.IsHTTP)
	switch {
	case declared != 0 && probed:
		return errors.New("databases: a participant with an HTTP endpoint reports the number itself")
	case probed:
		return checkDatabases(p, can)
	case declared < 0 || declared > slot.MaxShards:
		return fmt.Errorf("databases: %d is not between 1 and %d", declared, slot.MaxShards)
	case declared > 1:
		can.Databases = declared
	case declared == 0 && p.Can != nil:
		can.Databases = p.Can.Databases
	}
	return nil
}
