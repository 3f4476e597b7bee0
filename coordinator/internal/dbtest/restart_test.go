//go:build servers

package dbtest

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/client/v3/namespace"

	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// restarts is east's database on its own PostgreSQL, its participant's processes behind one address, and the witnesses of two regions.
type restarts struct {
	database
	dir         string
	participant registry.Participant
	witnesses   map[string]*participantstore.Witness
	processes   atomic.Pointer[[]http.Handler]
	partitioned atomic.Bool
}

func newRestarts(t *testing.T) *restarts {
	r := &restarts{database: startPostgresFrom(t, installedPostgres(t)), witnesses: map[string]*participantstore.Witness{}}
	r.dir = r.sql("SELECT current_setting('data_directory')")
	r.processes.Store(&[]http.Handler{r.newProcess(), r.newProcess()})
	var turn atomic.Uint32
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		all := *r.processes.Load()
		all[int(turn.Add(1)/3)%len(all)].ServeHTTP(w, request)
	}))
	t.Cleanup(endpoint.Close)
	member, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, member.Close()) })
	r.participant = registry.Participant{Name: "bank", Placement: registry.Replicated, Can: &registry.Capabilities{Tries: true}, Endpoints: map[string]string{"east": endpoint.URL}}
	table, regions := registry.NewTable([]registry.Participant{r.participant}), map[string]topology.Region{}
	for _, name := range []string{"east", "west"} {
		w := &participantstore.Witness{Dependencies: participantstore.Dependencies{
			Region: name, Regions: func() map[string]topology.Region { return regions }, Table: func() *registry.Table { return table },
			Changed: func() <-chan struct{} { return nil }, Member: func() string { return name }, Admin: http.DefaultClient, Log: slog.New(slog.DiscardHandler),
			Arbiter: arbiter.New(member.Client(), nil), Etcd: namespace.NewKV(member.Client(), name), Watcher: namespace.NewWatcher(member.Client(), name),
		}}
		w.Participants = &http.Client{Transport: w.Transport(http.DefaultTransport)}
		regions[name] = topology.Region{Admin: []string{r.serveAdmin(w)}}
		must(t, w.Open(t.Context()))
		r.witnesses[name] = w
		eventually(t, "the database is bound", func() bool { return r.verdict() == "" })
	}
	eventually(t, "both processes are enrolled", func() bool {
		return r.pays("west") && r.verdict() == "" && r.rows("process-") == "3" && r.rows("instance-") == "1"
	})
	r.prune("2") // The third row stands for the processes of an older release.
	return r
}

// prune runs east's checks until a number of processes are listed.
func (r *restarts) prune(left string) {
	ctx, stop := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { r.witnesses["east"].Run(ctx) })
	eventually(r.t, "the ended processes are forgotten", func() bool { return r.rows("process-") == left })
}

func (r *restarts) serveAdmin(w *participantstore.Witness) string {
	mux := http.NewServeMux()
	w.Mount(mux, func(rw http.ResponseWriter, _ *http.Request, out any, err error) {
		if err != nil || r.partitioned.Load() || json.NewEncoder(rw).Encode(out) != nil {
			rw.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	server := httptest.NewServer(mux)
	r.t.Cleanup(server.Close)
	return server.URL
}

func (r *restarts) newProcess() http.Handler {
	db, _, err := sqldb.Open(r.t.Context(), r.url("owner"))
	must(r.t, err)
	must(r.t, barrier.Migrate(r.t.Context(), db, barrier.PostgreSQL))
	b, err := barrier.New(db, barrier.PostgreSQL, barrier.Options{})
	must(r.t, err)
	p := branch.New(b, branch.Options{Log: slog.New(slog.DiscardHandler)})
	r.t.Cleanup(func() { p.Close(); r.t.Log("closed the pool:", db.Close()) })
	nothing := func(context.Context, *sql.Tx, *barrier.Call, struct{}) error { return nil }
	branch.HandleTCC(p, "pay", branch.TCC[struct{}]{Try: nothing, Confirm: nothing, Cancel: nothing})
	return p.Handler()
}

func (r *restarts) rows(prefix string) string {
	return r.sql("SELECT count(*) FROM dtm_barrier.lockstep_store WHERE commits < 3 AND name LIKE '" + prefix + "%'")
}

func (r *restarts) pays(region string) bool {
	gid := rand.Text()
	request, err := http.NewRequestWithContext(r.t.Context(), http.MethodPost, r.participant.Endpoints["east"]+"/pay/try?trans_type=tcc&op=try&branch_id=01&gid="+gid, strings.NewReader("{}"))
	must(r.t, err)
	request.Header.Set(barrier.HeaderSlot, strconv.Itoa(slot.Of(gid)))
	request.Header.Set(barrier.HeaderEpoch, "101")
	response, err := r.witnesses[region].Participants.Do(request)
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

func (r *restarts) verdict() storecheck.Cause {
	report, err := r.witnesses["east"].Check(r.t.Context(), &r.participant)
	if err != nil {
		return storecheck.Cause(err.Error())
	}
	return cmp.Or(report.Problem, &storecheck.Problem{}).Cause
}

// restart runs a shell command in the data directory while the server is down.
func (r *restarts) restart(meanwhile string) {
	r.crash()
	run(r.t, 0, "sh", "-c", `cd "$0" && `+meanwhile, r.dir)
	start(r.t, r.addr, unprivileged(installedPostgres(r.t)+"/postgres", "-D", r.dir, "-h", "127.0.0.1", "-p", portOf(r.addr), "-k", "")...)
	r.sql("SELECT 1")
}

// snapshot returns a command for restart that rolls the server back to now.
func (r *restarts) snapshot() string {
	dir := filepath.Join(r.t.TempDir(), "snapshot")
	run(r.t, 0, installedPostgres(r.t)+"/pg_basebackup", "-D", dir, "-U", "postgres", "--no-sync", "-c", "fast", "-h", "127.0.0.1", "-p", portOf(r.addr))
	return "find . -mindepth 1 -delete && cp -a '" + dir + "'/. ."
}

// westPays makes a commit of which east's coordinator does not learn.
func (r *restarts) westPays() {
	r.partitioned.Store(true)
	eventually(r.t, "west pays", func() bool { return r.pays("west") })
}

func (r *restarts) endAProcess() { r.processes.Store(new((*r.processes.Load())[:1])) }

func TestARestartedServerServesWithoutARegionOnlyIfItsProcessesVouch(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fault func(*restarts)
		want  storecheck.Cause
	}{
		"restarted": {func(r *restarts) { r.westPays(); r.restart("true") }, ""},
		"rolled back": {func(r *restarts) {
			rollBack := r.snapshot()
			r.westPays()
			r.restart(rollBack)
		}, storecheck.Behind},
		"promoted at the same address": {func(r *restarts) { r.westPays(); r.restart("touch standby.signal"); r.promote() }, storecheck.NewServer},
		"a process has just ended":     {func(r *restarts) { r.westPays(); r.endAProcess(); r.restart("true") }, storecheck.NewServer},
		"west has an older coordinator": {func(r *restarts) {
			_, err := r.witnesses["west"].Etcd.Put(r.t.Context(), etcdstore.Prefix+"member/old", `{"id":"old"}`)
			must(r.t, errors.Join(err, r.witnesses["east"].Consult(r.t.Context())))
			r.westPays()
			r.restart("true")
		}, storecheck.NewServer},
		"east's coordinator has not heard west since its start": {func(r *restarts) {
			r.westPays()
			must(r.t, r.witnesses["east"].Save(r.t.Context()))
			w := &participantstore.Witness{Dependencies: r.witnesses["east"].Dependencies}
			w.Participants = &http.Client{Transport: w.Transport(http.DefaultTransport)}
			must(r.t, w.Open(r.t.Context()))
			r.witnesses["east"] = w
			r.restart("true")
		}, storecheck.NewServer},
		"a process ended earlier": {func(r *restarts) {
			r.endAProcess()
			r.prune("1")
			r.westPays()
			r.restart("true")
		}, ""},
		"rolled back to before a process": {func(r *restarts) {
			rollBack := r.snapshot()
			others := r.processes.Swap(&[]http.Handler{r.newProcess()})
			r.westPays()
			r.processes.Store(others)
			r.restart(rollBack)
		}, storecheck.Behind},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRestarts(t)
			c.fault(r)
			inARow := 0
			eventually(t, "the verdict is "+string(c.want), func() bool {
				hasPaid, verdict := r.pays("east"), r.verdict()
				if hasPaid && c.want != "" {
					t.Fatal("the server took a try")
				}
				if inARow++; verdict != c.want || !hasPaid && c.want == "" {
					t.Log(hasPaid, verdict)
					inARow = 0
				}
				return inARow == 5
			})
			if binding := r.witnesses["east"].Bindings()[participantstore.Site{Region: "east", Database: "bank"}]; c.want == "" && binding.Token == nil {
				t.Error("the arbiter has no token of the restarted server")
			}
		})
	}
}

func TestAProcessThatNoCheckReachesShowsThatItCommits(t *testing.T) {
	t.Parallel()
	r := newRestarts(t)
	const rows = " FROM dtm_barrier.lockstep_store WHERE name LIKE 'process-%'"
	const notes = "SELECT coalesce(string_agg(detail, ',' ORDER BY name), '')" + rows
	for _, isEnrolled := range []bool{true, true, false} {
		if !isEnrolled { // An older coordinator adds no row.
			r.sql("DELETE" + rows + " RETURNING name")
		}
		before := r.sql(notes)
		eventually(t, "a note changes", func() bool { return r.pays("west") && r.sql(notes) != before })
	}
}

func TestStatusLeadsWithTheErrorOfADatabaseThatPassesItsProbe(t *testing.T) {
	t.Parallel()
	onSharedServers(t, func(t *testing.T, database string) {
		p := startPayments(t, database, "ann")
		runSQL(t, database, "ALTER TABLE lockstep_entry ADD CONSTRAINT planted CHECK (state <> 'pending' OR amount <> 10)")
		orders := 0
		eventually(t, "status names the constraint", func() bool {
			orders++
			p.pay("ann", fmt.Sprint("failing", orders))
			headline := firstProblem(p.lockstep("region", "status"))
			return strings.Contains(headline, "participant payments in east is failing: its database rejects calls") && strings.Contains(headline, "planted")
		})
		runSQL(t, database, "ALTER TABLE lockstep_entry DROP CONSTRAINT planted")
		eventually(t, "the participant is up again", func() bool {
			orders++
			return p.pay("ann", fmt.Sprint("later", orders)) && strings.Contains(p.lockstep("region", "status"), "participant payments up")
		})
	})
}
