package reconcile

import "slices"

// DropRemoved stops asking regions that have left the deployment. Unlike LeaveOut, it does not make a scan incomplete.
func (r *Reconciler) DropRemoved(regions []string) {
	if len(regions) == 0 {
		return
	}
	r.byIndex, r.removed = r.Regions, regions
	r.Regions = slices.DeleteFunc(slices.Clone(r.Regions), func(name string) bool { return slices.Contains(regions, name) })
}
