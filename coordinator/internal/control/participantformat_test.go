package control

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestTheDataFormatRisesOnlyOnRequestAndNeverFalls(t *testing.T) {
	const refused = -1
	for name, c := range map[string]struct {
		stored, readable int
		isNew, upgrade   bool
		want             int
	}{
		"a new participant":               {0, 2, true, false, 2},
		"a new one with an old endpoint":  {0, 0, true, false, 0},
		"upgraded endpoints":              {0, 2, false, false, 0},
		"an upgrade":                      {0, 2, false, true, 2},
		"an upgrade with an old endpoint": {0, 0, false, true, refused},
		"an old endpoint afterwards":      {2, 0, false, false, refused},
	} {
		p := registry.Participant{Format: c.stored}
		if err := planFormat(&p, c.readable, c.isNew, c.upgrade); (err != nil) != (c.want == refused) || err == nil && p.Format != c.want {
			t.Errorf("%s: format %d, %v; want %d", name, p.Format, err, c.want)
		}
	}
}
