package controlhttp

import (
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

func (c *call) reconCases(filter control.CaseFilter) (*control.CaseList, error) {
	list, err := c.Support().Cases(c.ctx, filter)
	if err == nil && c.viewer() {
		for i := range list.Cases {
			control.MaskCase(&list.Cases[i])
		}
	}
	return list, err
}

func (c *call) reconCase(none) (*dayend.Finding, error) {
	f, err := c.Support().Case(c.ctx, c.id)
	if err == nil && c.viewer() {
		control.MaskCase(f)
	}
	return f, err
}
