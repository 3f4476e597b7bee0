package participantstore

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/client/v3/namespace"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// copies is one endpoint in front of a participant's processes. Each of two regions reaches the process that serving names.
type copies struct {
	t         *testing.T
	url       string
	serving   map[string]*atomic.Value
	witnesses map[string]*Witness
	// partitioned means that no coordinator reaches another.
	partitioned atomic.Bool
	// failedOver is the region that has no slots, or "".
	failedOver string
	member     *etcdstore.Embedded
}

type fromRegion string

func (f fromRegion) RoundTrip(r *http.Request) (*http.Response, error) {
	r.Header.Set("From", string(f))
	return http.DefaultTransport.RoundTrip(r)
}

func startProcess(t *testing.T, dir string) http.HandlerFunc {
	t.Helper()
	db, err := barrier.OpenSQLite(t.Context(), filepath.Join(dir, "db"))
	must(t, err)
	must(t, barrier.Migrate(t.Context(), db, barrier.SQLite))
	b, err := barrier.New(db, barrier.SQLite, barrier.Options{})
	must(t, err)
	p := branch.New(b, branch.Options{Log: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() { p.Close(); must(t, db.Close()) })
	nothing := func(context.Context, *sql.Tx, *barrier.Call, struct{}) error { return nil }
	branch.HandleTCC(p, "pay", branch.TCC[struct{}]{Try: nothing, Confirm: nothing, Cancel: nothing})
	return p.Handler().ServeHTTP
}

func newCopies(t *testing.T, first http.HandlerFunc) *copies {
	t.Helper()
	member, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, member.Close()) })
	c := &copies{t: t, member: member, serving: map[string]*atomic.Value{"east": {}, "west": {}}, witnesses: map[string]*Witness{}}
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.serving[r.Header.Get("From")].Load().(http.HandlerFunc)(w, r)
	}))
	t.Cleanup(endpoint.Close)
	c.url = endpoint.URL
	participant := registry.Participant{Name: "bank", Endpoints: map[string]string{"east": c.url}}
	table, regions := registry.NewTable([]registry.Participant{participant}), map[string]topology.Region{}
	for _, name := range []string{"east", "west"} {
		c.serving[name].Store(first)
		w := &Witness{Dependencies: Dependencies{
			Region: name, Regions: func() map[string]topology.Region { return regions }, Table: func() *registry.Table { return table },
			Arbiter: arbiter.New(member.Client(), nil), Etcd: namespace.NewKV(member.Client(), name), Admin: http.DefaultClient, Log: slog.New(slog.DiscardHandler),
			Watcher: namespace.NewWatcher(member.Client(), name), Member: func() string { return name + "-1" },
			Serving: func(context.Context) (func(string, int) bool, error) {
				return func(region string, _ int) bool { return region != c.failedOver }, nil
			},
		}}
		w.Participants = &http.Client{Transport: w.Transport(fromRegion(name))}
		mux := http.NewServeMux()
		w.Mount(mux, func(rw http.ResponseWriter, _ *http.Request, out any, err error) {
			if err != nil || json.NewEncoder(rw).Encode(out) != nil {
				rw.WriteHeader(http.StatusServiceUnavailable)
			}
		})
		admin := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			if c.partitioned.Load() {
				rw.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			mux.ServeHTTP(rw, r)
		}))
		t.Cleanup(admin.Close)
		regions[name] = topology.Region{Admin: []string{admin.URL}}
		must(t, w.Open(t.Context()))
		c.witnesses[name] = w
	}
	_, err = c.witnesses["east"].Check(t.Context(), &participant)
	must(t, err)
	must(t, c.witnesses["west"].readBindings(t.Context()))
	return c
}

// acknowledges reports whether a region's coordinator may use a try's answer.
func (c *copies) acknowledges(region, gid string) bool {
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, c.url+"/pay/try?trans_type=tcc&op=try&branch_id=01&gid="+gid, strings.NewReader("{}"))
	if err != nil {
		c.t.Error(err)
		return false
	}
	request.Header.Set(barrier.HeaderSlot, strconv.Itoa(slot.Of(gid)))
	request.Header.Set(barrier.HeaderEpoch, "101")
	response, err := c.witnesses[region].Participants.Do(request)
	if err != nil {
		c.t.Logf("%s: %v", gid, err)
		return false
	}
	body, err := io.ReadAll(response.Body)
	c.t.Logf("%s: %s %s", gid, response.Status, body)
	return errors.Join(err, response.Body.Close()) == nil && response.StatusCode == http.StatusOK
}

func copyOf(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	must(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

func TestOnlyOneOfTwoExactCopiesAcknowledges(t *testing.T) {
	for _, originalAnswers := range []string{"after the copy", "while the copy enters"} {
		t.Run(originalAnswers, func(t *testing.T) {
			dir := t.TempDir()
			original := startProcess(t, dir)
			c := newCopies(t, original)
			if !c.acknowledges("west", "before") {
				t.Fatal("the original took no try")
			}
			c.serving["east"].Store(startProcess(t, copyOf(t, dir)))
			answered, release, atOriginal := make(chan struct{}, attemptsMax), make(chan struct{}), make(chan bool)
			c.serving["west"].Store(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				original(w, r) // The answer stays in the server's buffer.
				answered <- struct{}{}
				<-release
			}))
			if originalAnswers == "while the copy enters" {
				go func() { atOriginal <- c.acknowledges("west", "at-original") }()
				<-answered
			}
			atCopy := c.acknowledges("east", "at-copy")
			close(release)
			if originalAnswers == "after the copy" {
				go func() { atOriginal <- c.acknowledges("west", "at-original") }()
			}
			if <-atOriginal || !atCopy {
				t.Errorf("want only the copy to acknowledge; the copy did: %v", atCopy)
			}
		})
	}
}

func TestAnEntryStopsNeitherOtherProcessesNorTheRightDatabase(t *testing.T) {
	dir := t.TempDir()
	first := startProcess(t, dir)
	c := newCopies(t, first)
	backup := copyOf(t, dir)
	for _, step := range []struct {
		name    string
		process http.HandlerFunc
		want    bool
	}{{"first", first, true}, {"second", startProcess(t, dir), true}, {"outdated", startProcess(t, backup), false}, {"first-again", first, true}} {
		c.serving["east"].Store(step.process)
		if got := c.acknowledges("east", step.name); got != step.want {
			t.Errorf("the %s process acknowledges: %v", step.name, got)
		}
		if !c.acknowledges("west", "beside-"+step.name) {
			t.Errorf("the first process stopped after the %s one", step.name)
		}
	}
	for _, w := range c.witnesses {
		if report, err := w.Ask(t.Context(), c.url, storecheck.Request{Do: storecheck.DoCheck}); err != nil || report.Problem != nil {
			t.Errorf("%s reports %v, %v", w.Region, report.Problem, err)
		}
	}
}
