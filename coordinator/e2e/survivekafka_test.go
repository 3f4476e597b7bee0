package e2e

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// guardEastsJournal returns a switch that keeps west from polling east's journal. It applies from west's next start.
func (s survivor) guardEastsJournal() (isClosed *atomic.Bool) {
	isClosed = new(atomic.Bool)
	east := &url.URL{Scheme: "http", Host: s.coord["east"].addr.Admin}
	proxy := httputil.NewSingleHostReverseProxy(east)
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	guard := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isClosed.Load() && r.URL.Path == replica.NextEventsPath {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	s.t.Cleanup(guard.Close)
	regions, err := os.ReadFile(s.file)
	if err != nil {
		s.t.Fatal(err)
	}
	file := filepath.Join(s.dir, "regions-west.yaml")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(string(regions), east.String(), guard.URL)), 0o600); err != nil {
		s.t.Fatal(err)
	}
	args := s.coord["west"].args
	args[slices.Index(args, s.file)] = file
	return isClosed
}

func TestRegionsReplicateFailOverAndRejoinWithoutKafka(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	l := s.pay(2)
	s.restartWith(surviveFlags...)
	s.awaitProtected()

	for _, region := range s.names {
		s.broker[region].kill()
	}
	s.awaitOutput("region status", true, "afka in east is failing")
	for until := time.Now().Add(8 * time.Second); time.Now().Before(until); time.Sleep(time.Second) { // Longer than the readiness check's grace.
		for _, region := range s.names {
			if status, text := s.ask(s.coord[region].addr.Admin+"/region/ready", ""); status != http.StatusOK {
				t.Fatalf("%s is not ready: %d %s", region, status, text)
			}
		}
	}
	s.finish(l) // It compares every replica with the clients' answers.

	l = s.payMore(l, "b")
	s.coord["east"].kill()
	s.awaitSoleOwner("west", l)
	s.coord["east"].restart()
	s.awaitCurrentWith(func(string) int { return slot.Count / 2 })
	s.awaitOutput("region status", true, "survives a region: yes")
	s.finish(l)
}
