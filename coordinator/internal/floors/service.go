// Package floors computes the retention low watermarks of a deployment with several regions.
// Participants may delete barrier rows below a slot's floor, so it must not pass an effect that is still being replicated.
package floors

import (
	"log/slog"
	"net/http"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// Service computes floors for one coordinator. All fields are required.
type Service struct {
	Region  string
	Regions func() map[string]topology.Region
	Log     *slog.Logger
	Admin   *http.Client // for other coordinators
	Journal *journal.Journal
	Runner  *engine.Runner
	Place   *place.Place
}

// Wrap returns e with floors that account for replication.
func (s *Service) Wrap(e access.Engine) admin.Engine {
	return unapplied{e, s.Journal, s.remoteFloors}
}
