package planning

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file keeps plans of two declared versions of a service out of one transaction. Each version may balance only by itself.

// checkVersions compares the plans of each participant's branches.
func checkVersions(table *registry.Table, branches []txn.Branch) error {
	type planned struct {
		id          txn.BranchID
		participant string
		version     plans.Version
	}
	var seen []planned
	for i := range branches {
		b := &branches[i]
		version := plans.VersionOf(b.Payload)
		participant, _ := table.Split(b.Confirm)
		if version == nil || participant == nil {
			continue
		}
		for _, other := range seen {
			if difference := other.version.Difference(version); other.participant == participant.Name && difference != "" {
				return fmt.Errorf("branches %q and %q of %s have plans of the %s", string(other.id), string(b.ID), participant.Name, difference)
			}
		}
		seen = append(seen, planned{b.ID, participant.Name, version})
	}
	return nil
}

// requireOneVersion follows the planning of a request. Two registrations can pass it concurrently, so a commit is checked again.
func (s *submission) requireOneVersion(ctx context.Context) error {
	branches := s.spec.Branches
	if _, isRegister := s.req.Event.(txn.Register); isRegister && plans.VersionOf(branches[0].Payload) != nil {
		stored, err := s.next(ctx, read(s.req))
		if err != nil {
			return err
		}
		branches = slices.Concat(stored.State.Branches, branches)
	}
	switch err := checkVersions(s.Participants(), branches); {
	case err == nil:
		return nil
	case s.clientTries: // Each home has promised its plan to this gid.
		return fmt.Errorf("%w, so the request changed nothing. If a repeat gets this answer too, abort the transaction, and begin again with a new gid when one version is deployed", err)
	default:
		return fmt.Errorf("%w, so the request was not started; repeat it when one version is deployed", err)
	}
}
