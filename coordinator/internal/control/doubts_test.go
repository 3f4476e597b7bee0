package control

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/topology"
)

func TestWaitingForRecords(t *testing.T) {
	t.Parallel()
	west := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status := map[string]int{"a&b": http.StatusOK, "unknown": http.StatusNotFound, "busy": http.StatusServiceUnavailable}[r.FormValue("gid")]
		http.Error(w, "{}", status)
	}))
	t.Cleanup(west.Close)
	file := &topology.File{Regions: map[string]topology.Region{"west": {Admin: []string{west.URL}}}}
	s := &Service{Regions: adminclient.New(file, nil, "", 0), Timeout: time.Minute}
	for name, c := range map[string]struct {
		wait   time.Duration
		rounds [][]txn.Gid
		want   string
	}{
		"every try has a record":      {0, [][]txn.Gid{{"a&b"}}, "<nil>"},
		"a try ends without a record": {time.Hour, [][]txn.Gid{{"a&b", "unknown"}, {"a&b"}}, "<nil>"},
		"a record never appears":      {0, [][]txn.Gid{{"a&b", "unknown"}}, `west has no record of "unknown" yet`},
		"the region does not answer":  {0, [][]txn.Gid{{"busy"}}, `"busy" could not be read in west`},
	} {
		round := 0
		err := s.Moves().awaitRecords(t.Context(), "west", c.wait, func() ([]txn.Gid, error) {
			round++
			return c.rounds[round-1], nil
		})
		if !strings.Contains(fmt.Sprint(err), c.want) || round != len(c.rounds) {
			t.Errorf("%s: %v after %d rounds, want %s after %d", name, err, round, c.want, len(c.rounds))
		}
	}
}
