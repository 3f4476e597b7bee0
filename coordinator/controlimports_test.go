package coordinator_test

import (
	"slices"
	"testing"
)

// The control service must stay callable from any front end, and the front ends must not bypass it.
func TestControlPlaneImports(t *testing.T) {
	all := listed(t)
	for importer, forbidden := range map[string][]string{
		"coordinator/internal/control":       {module + "coordinator/server", "github.com/alecthomas/kong", "os", "os/exec", "text/tabwriter"},
		"coordinator/internal/control/recon": {module + "coordinator/server", "github.com/alecthomas/kong", "os", "os/exec", "text/tabwriter"},
		"coordinator/cmd/lockstep":           {module + "region/failover/conduct"},
		"coordinator/internal/controlhttp":   {module + "region/arbiter", "os/exec"},
		"coordinator/internal/console":       {module + "coordinator/internal/control"},
	} {
		for _, path := range forbidden {
			if slices.Contains(all[importer].Imports, path) {
				t.Errorf("%s imports %s", importer, path)
			}
		}
	}
}
