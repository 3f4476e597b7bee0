package control

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/format"
)

// UpgradeRecordFormat lets all coordinators write this program's newest record format, and reports whether that is a change.
// It fails unless every coordinator of every region can read that format.
func (s Membership) UpgradeRecordFormat(ctx context.Context, a Actor, dryRun bool) (changed bool, err error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil || dep.RecordFormat >= format.Record.Version {
		return false, err
	}
	if err := s.inFile("regions", dep.Members()...); err != nil {
		return false, err
	}
	for _, region := range dep.Members() {
		if err := s.checkReadsRecords(ctx, region); err != nil {
			return false, err
		}
	}
	if dryRun {
		return true, nil
	}
	return true, s.audited(ctx, a, "upgrade-format", fmt.Sprintf("record format %d", format.Record.Version), func() error {
		return s.Arbiter.RaiseRecordFormat(ctx, format.Record.Version)
	})
}

// checkReadsRecords asks every address of a region. Each answer also covers the coordinators that the regions file does not list.
func (s Membership) checkReadsRecords(ctx context.Context, region string) error {
	statuses := s.Regions.Statuses(ctx, region)
	if len(statuses) == 0 {
		return fail(Conflict, Action{}, "nothing was changed: the regions file has no admin address for %s", region)
	}
	for i, c := range statuses {
		if c.Err != nil {
			return fail(Conflict, Action{}, "nothing was changed: the coordinator of %s at %s must answer first: %v", region, s.File.Regions[region].Admin[i], c.Err)
		}
		if c.Status.ReadsRecordFormat < format.Record.Version {
			return fail(Conflict, Action{}, "nothing was changed: not every coordinator of %s can read record format %d; upgrade them first", region, format.Record.Version)
		}
	}
	return nil
}
