package e2e

import (
	"fmt"
	"time"
)

// awaitGauge waits until a region's coordinator reports a value between least and most.
func (d *deployment) awaitGauge(region, name string, least, most int) {
	d.t.Helper()
	eventually(d.t, time.Minute, fmt.Sprintf("%s in %s is %d to %d", name, region, least, most), func() bool {
		value := int(d.coord[region].metric(name))
		return least <= value && value <= most
	})
}
