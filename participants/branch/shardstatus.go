package branch

import (
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/region/slot"
)

type databaseState struct {
	Database int    `json:"database"`
	Slots    string `json:"slots"`
	State    string `json:"state"`
}

// ServeDatabases reports the last probe of each database, with status 503 if any is down.
// It is for alerts, not for load balancers: the participant still serves the other databases' accounts.
func (s *Shards[T]) ServeDatabases(rw http.ResponseWriter, _ *http.Request) {
	status, states := http.StatusOK, make([]databaseState, s.Count())
	for i := range states {
		first, last := slot.ShardRange(i, s.Count())
		states[i] = databaseState{Database: i, Slots: fmt.Sprintf("%d-%d", first, last), State: "up"}
		if _, unavailable := s.At(i); unavailable != nil {
			status, states[i].State = http.StatusServiceUnavailable, "down"
		}
	}
	writeJSON(rw, status, map[string]any{"databases": states})
}
