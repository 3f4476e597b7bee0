package control

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/topology"
)

func TestEveryCoordinatorSaysWhyRecoveryWaits(t *testing.T) {
	var east topology.Region
	for _, gid := range []string{"first", "second"} {
		coordinator := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if _, err := fmt.Fprintf(w, `{"region":"east","diverged":[{"gid":%q,"why":"no funds"}]}`, gid); err != nil {
				t.Error(err)
			}
		}))
		defer coordinator.Close()
		east.Admin = append(east.Admin, coordinator.URL)
	}
	file := &topology.File{Regions: map[string]topology.Region{"east": east}}
	s := &Service{File: file, Regions: adminclient.New(file, http.DefaultTransport, "", time.Minute), Timeout: time.Minute}
	if reasons, unheard := s.Recovery().waitingReasons(t.Context()); reasons["first"] == "" || reasons["second"] == "" || len(unheard) > 0 {
		t.Errorf("%v, unheard: %v", reasons, unheard)
	}
}
