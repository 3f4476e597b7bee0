package survival

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// Obstacle says why the deployment would not survive the loss of a region now, or returns "". It does not judge the arbiter's members.
func Obstacle(roster Roster, owners *slot.Map, regions []Health) string {
	if roster.Phase != On || !AllStrict(owners) {
		return enteringObstacle(&View{Roster: roster, Owners: owners, Regions: regions})
	}
	var unfit []string
	for _, h := range regions {
		switch state := roster.Regions[h.Name].State; {
		case roster.Regions[h.Name].Trimmed:
			unfit = append(unfit, fmt.Sprintf("region %s is out, and the arbiter no longer keeps a copy of finished commits for it", h.Name))
		case roster.Regions[h.Name].Covered:
			unfit = append(unfit, fmt.Sprintf("region %s is %s, and the arbiter keeps what it lacks", h.Name, state))
		case state != Current:
			unfit = append(unfit, fmt.Sprintf("region %s is %s", h.Name, state))
		case len(h.Reports) == 0:
			unfit = append(unfit, fmt.Sprintf("region %s does not report", h.Name))
		case h.Failing > 0:
			unfit = append(unfit, fmt.Sprintf("%s is failing in %s", cmp.Or(h.Reports[0].FailingStore, h.Reports[0].FailingService), h.Name))
		case isStalled(h.Name, roster, regions):
			unfit = append(unfit, fmt.Sprintf("region %s has stopped replicating", h.Name))
		}
	}
	if len(regions)-len(unfit) >= 2 {
		return ""
	}
	return strings.Join(append(unfit, "no second region is ready to take over"), "; ")
}

// WithoutDispensable returns the regions as if their Dispensable participants worked, and one sentence for each of those.
func WithoutDispensable(regions []Health) (working []Health, exceptions []string) {
	working = slices.Clone(regions)
	for i, h := range regions {
		names := Dispensable(h.Name, regions)
		if len(names) == 0 || !h.all(func(r Report) bool { return r.FailingStore == "" }) {
			continue
		}
		working[i].Failing = 0
		exceptions = append(exceptions, fmt.Sprintf("%s cannot use its database of %s", h.Name, strings.Join(names, " and ")))
	}
	return working, exceptions
}

func enteringObstacle(v *View) string {
	for _, h := range v.Regions {
		if !h.all(func(r Report) bool { return r.Wants && r.Peers <= len(h.Reports) }) {
			return fmt.Sprintf("not every coordinator of %s runs with --survive region", h.Name)
		}
	}
	switch {
	case len(v.Regions) < 2:
		return "the deployment has only one region"
	case !v.isSettled():
		return "slots are moving, or need lockstep region recover"
	case !AllStrict(v.Owners):
		return "not every slot requires global decisions yet"
	}
	return "transactions from before --survive region are still open or unreplicated"
}
