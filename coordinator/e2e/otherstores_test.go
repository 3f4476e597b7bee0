//go:build servers

package e2e

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/barrier/redisbarrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/branch/redisbranch"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file loses the data of SDK participants that use Redis, or that are called over gRPC. Each has the account alice, with 100.

type debit struct {
	Account string `json:"account"`
	Amount  int64  `json:"amount"`
}

type branchServer interface {
	Handler() http.Handler
	GRPCServer(...grpc.ServerOption) *grpc.Server
}

// sdkStore starts a new participant process, as it were, on the data in a directory. funds returns "available/held".
type sdkStore func(t *testing.T, dir string) (_ branchServer, funds func() string, stop func())

func onRedis(t *testing.T, dir string) (branchServer, func() string, func()) {
	socket := filepath.Join(dir, "socket")
	server := startChild(t, filepath.Join(t.TempDir(), "redis"), "redis-server", "--port", "0", "--unixsocket", socket, "--dir", dir, "--save", "")
	db := redis.NewClient(&redis.Options{Network: "unix", Addr: socket, MaxRetries: -1})
	eventually(t, time.Minute, "Redis answers", func() bool { return redisbarrier.Migrate(t.Context(), db, redisbarrier.Options{}) == nil })
	noError(t, db.HSetNX(t.Context(), "alice", redisbarrier.Available, 100).Err())
	b, err := redisbarrier.New(db, redisbarrier.Options{})
	noError(t, err)
	p := redisbranch.New(b, redisbranch.Options{})
	op := func(work func(string, int64) redisbarrier.Work) redisbranch.Op[debit] {
		return func(_ context.Context, _ *barrier.Call, d debit) (redisbarrier.Work, error) {
			return work(d.Account, d.Amount), nil
		}
	}
	redisbranch.HandleTCC(p, "pay", redisbranch.TCC[debit]{Try: op(redisbarrier.Freeze), Confirm: op(redisbarrier.Spend), Cancel: op(redisbarrier.Release)})
	funds := func() string {
		account := db.HGetAll(t.Context(), "alice").Val()
		return account[redisbarrier.Available] + "/" + account[redisbarrier.Frozen]
	}
	return p, funds, func() {
		noError(t, errors.Join(db.Save(context.Background()).Err(), db.Close()))
		server.kill()
		noError(t, os.Remove(socket))
	}
}

func setUpPay(ctx context.Context, p *branch.Participant) (*sql.DB, error) {
	op := func(available, held int64) branch.Op[debit] {
		return func(ctx context.Context, tx *sql.Tx, _ *barrier.Call, d debit) error {
			var left int64
			err := tx.QueryRowContext(ctx, "UPDATE funds SET available = available + ?, held = held + ? RETURNING available", available*d.Amount, held*d.Amount).Scan(&left)
			if left < 0 {
				return barrier.ErrRefused
			}
			return err
		}
	}
	branch.HandleTCC(p, "pay", branch.TCC[debit]{Try: op(-1, 1), Confirm: op(0, -1), Cancel: op(1, -1)})
	_, err := p.Barrier().DB().ExecContext(ctx, "CREATE TABLE IF NOT EXISTS funds AS SELECT 100 AS available, 0 AS held")
	return p.Barrier().DB(), err
}

func fundsIn(t *testing.T, db *sql.DB) func() string {
	return func() (funds string) {
		noError(t, db.QueryRowContext(t.Context(), "SELECT available || '/' || held FROM funds").Scan(&funds))
		return funds
	}
}

func onOneSQLite(t *testing.T, dir string) (branchServer, func() string, func()) {
	db, _, err := sqldb.Open(t.Context(), "sqlite:"+filepath.Join(dir, "db"))
	noError(t, err)
	noError(t, barrier.Migrate(t.Context(), db, barrier.SQLite))
	b, err := barrier.New(db, barrier.SQLite, barrier.Options{})
	noError(t, err)
	p := branch.New(b, branch.Options{})
	_, err = setUpPay(t.Context(), p)
	noError(t, err)
	return p, fundsIn(t, db), func() {
		p.Close()
		noError(t, db.Close())
	}
}

func onTwoSQLites(t *testing.T, dir string) (branchServer, func() string, func()) {
	s, err := branch.OpenShards(t.Context(), branch.ShardOptions[*sql.DB]{
		Databases: []string{"sqlite:" + filepath.Join(dir, "0"), "sqlite:" + filepath.Join(dir, "1")}, Setup: setUpPay,
		Account: func([]byte) string { return "alice" },
	})
	noError(t, err)
	db, err := s.For("alice")
	noError(t, err)
	return s, fundsIn(t, db), func() { noError(t, s.Close()) }
}

// lossDrill is a participant and the coordinator that checks it.
type lossDrill struct {
	t        *testing.T
	store    sdkStore
	overGRPC bool
	address  string
	client   *client.Client
	status   func() string
	recovery []string

	funds func() string
	stop  func()
}

func (d *lossDrill) endpoint() string {
	if d.overGRPC {
		return d.address
	}
	return "http://" + d.address
}

func (d *lossDrill) start(dir string) {
	p, funds, stop := d.store(d.t, dir)
	listener, err := net.Listen("tcp", d.address)
	noError(d.t, err)
	var served sync.WaitGroup
	web, rpc := &http.Server{Handler: p.Handler(), ReadHeaderTimeout: time.Minute}, p.GRPCServer()
	serve := web.Serve
	if d.overGRPC {
		serve = rpc.Serve
	}
	served.Go(func() { d.t.Log("the participant has stopped:", serve(listener)) })
	d.funds, d.stop = funds, sync.OnceFunc(func() {
		rpc.GracefulStop()
		noError(d.t, web.Close())
		served.Wait()
		stop()
	})
	d.t.Cleanup(d.stop)
}

func (d *lossDrill) startCoordinator() {
	c := embedded(d.t, "--participant-databases", "shop="+d.endpoint())
	d.client = c.client()
	d.status = func() string { return runCLI(d.t, 0, "", "status", "--admin-addr", c.addr.Admin) }
	d.recovery = []string{"participant", "recover", "shop", "--reason", "INC-1", "--admin-addr", c.addr.Admin}
}

// backUp stops the participant, and copies its data.
func (d *lossDrill) backUp(dir string) string {
	d.stop()
	backup := d.t.TempDir()
	noError(d.t, os.CopyFS(backup, os.DirFS(dir)))
	return backup
}

// debit returns a transaction that stays open if it is stuck: its second branch then has no server.
func (d *lossDrill) debit(gid string, amount int64, stuck bool) client.Tx {
	payload, err := json.Marshal(debit{"alice", amount})
	noError(d.t, err)
	at := func(op string) string {
		if !d.overGRPC {
			op = strings.ToLower(op)
		}
		return d.endpoint() + "/pay/" + op
	}
	branches := []client.Branch{{ID: "01", Account: "alice", Try: at("Try"), Confirm: at("Confirm"), Cancel: at("Cancel"), Payload: payload}}
	if stuck {
		nobody := "http://" + freeAddrs(d.t, 1)[0]
		branches = append(branches, client.Branch{ID: "02", Try: nobody + "/try", Confirm: nobody + "/confirm", Cancel: nobody + "/cancel", After: []string{"01"}})
	}
	return client.Tx{Gid: d.address + "-" + gid, Branches: branches, Options: client.Options{Timeout: time.Hour}}
}

func (d *lossDrill) wantOutcome(gid string, amount int64, committed bool) {
	d.t.Helper()
	tx := d.debit(gid, amount, false)
	if state := persist(d.t, time.Minute, func(ctx context.Context) (client.State, error) { return d.client.Execute(ctx, tx, client.Settled) }); state.Committed() != committed {
		d.t.Fatalf("%s: %+v", gid, state)
	}
}

// begin starts a transaction that must not be decided for now.
func (d *lossDrill) begin(tx client.Tx) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Second)
	defer cancel()
	if state, err := d.client.Execute(ctx, tx, client.Settled); err == nil && (state.Committed() || state.Aborted()) {
		d.t.Fatalf("%s was decided: %+v", tx.Gid, state)
	}
}

func (d *lossDrill) awaitFunds(want string) {
	d.t.Helper()
	eventually(d.t, time.Minute, "alice has "+want, func() bool { return d.funds() == want })
}

func (d *lossDrill) awaitCause(cause string) {
	d.t.Helper()
	eventually(d.t, time.Minute, "status says: "+cause, func() bool { return strings.Contains(d.status(), cause) })
}

// restore loses a payment and a hold. The participant must be running on dir.
func (d *lossDrill) restore(dir string) {
	runCLI(d.t, 0, "is the registered one, and current", d.recovery...)
	d.wantOutcome("in-the-backup", 10, true)
	backup := d.backUp(dir)
	d.start(dir)
	d.wantOutcome("after-the-backup", 50, true)
	d.begin(d.debit("open", 30, true))
	d.awaitFunds("10/30")
	d.wantOutcome("too-much", 11, false)

	d.stop()
	d.start(backup)
	d.begin(d.debit("spent-twice", 20, false))
	d.awaitCause("its database lacks commits")
	d.awaitFunds("90/0")
	runCLI(d.t, 0, "the database is recovered", d.recovery...)
	d.wantOutcome("spent-twice", 20, false)
	d.wantOutcome("later", 1, true)
	d.awaitFunds("9/30")
}

func TestRedisAndGRPCParticipantsRefuseALostDatabaseAndAreRecovered(t *testing.T) {
	t.Parallel()
	for name, d := range map[string]*lossDrill{
		"redis": {store: onRedis}, "redis-grpc": {store: onRedis, overGRPC: true}, "sql-grpc": {store: onOneSQLite, overGRPC: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d.t, d.address = t, freeAddrs(t, 1)[0]
			dir := t.TempDir()
			d.start(dir)
			d.startCoordinator()
			d.restore(dir)

			d.stop()
			d.start(t.TempDir())
			d.awaitCause("its database is empty")
			runCLI(t, 0, "the database is recovered", d.recovery...)
			d.awaitFunds("9/30")
		})
	}
}

func TestARecoveryDoesNotReplayABranchWhoseRowsWereCleaned(t *testing.T) {
	t.Parallel()
	d, dir := &lossDrill{t: t, store: onOneSQLite, address: freeAddrs(t, 1)[0]}, t.TempDir()
	d.start(dir)
	d.startCoordinator()
	runCLI(t, 0, "is the registered one, and current", d.recovery...)
	d.wantOutcome("cleaned", 10, true)
	db, _, err := sqldb.Open(t.Context(), "sqlite:"+filepath.Join(dir, "db"))
	noError(t, err)
	cleaner, err := barrier.New(db, barrier.SQLite, barrier.Options{GidTime: func(string) (int64, bool) { return 0, false }})
	noError(t, err)
	cleaning := barrier.CleanOptions{
		Floors: func(context.Context) (map[int]int64, error) {
			floors := map[int]int64{}
			for n := range barrier.SlotCount {
				floors[n] = time.Now().Add(time.Hour).UnixMilli()
			}
			return floors, nil
		},
		KeepUntimed: time.Minute,
		Now:         func() time.Time { return time.Now().Add(time.Hour) },
	}
	cleaned, err := cleaner.Clean(t.Context(), cleaning)
	if err := errors.Join(err, db.Close()); err != nil || cleaned.Untimed != 2 {
		t.Fatalf("%+v, %v", cleaned, err)
	}
	backup := d.backUp(dir)
	d.start(dir)
	d.wantOutcome("after-the-backup", 1, true)

	d.stop()
	d.start(backup)
	runCLI(t, 1, "cannot be replayed safely", d.recovery...)
	d.awaitFunds("90/0")
}

func TestRegisteredRedisAndGRPCParticipantsAreRecovered(t *testing.T) {
	t.Parallel()
	regions := newDeployment(t)
	for name, d := range map[string]*lossDrill{"redis": {store: onRedis}, "shards": {store: onTwoSQLites, overGRPC: true}} {
		t.Run(name, func(t *testing.T) {
			d.t, d.address = t, freeAddrs(t, 1)[0]
			dir := t.TempDir()
			d.start(dir)
			register := []string{"participant", "set", name, "--context", regions.file, "--endpoint", fmt.Sprintf("east=%s,west=%[1]s", d.endpoint())}
			if d.overGRPC {
				register = append(register, "--databases", "2")
			}
			runCLI(t, 0, name, register...)
			d.client = regions.coord["east"].client()
			d.status = func() string {
				out, err := regions.lockstep("region", "status", "--context", regions.file)
				return fmt.Sprint(out, err)
			}
			d.recovery = []string{"participant", "recover", name, "--region", "east", "--reason", "INC-1", "--context", regions.file}
			eventually(t, time.Minute, "the coordinator knows the participant", func() bool {
				_, err := regions.lockstep(d.recovery...)
				return err == nil
			})
			d.restore(dir)
		})
	}
}
