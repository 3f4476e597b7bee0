package replicated_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

type credits struct {
	Free, Held, Spent int64
	Tier              string
}

type request struct {
	User   string
	Amount int64
}

var spend = replicated.Branch[credits, request]{
	Effect: func(r request) branch.Held { return branch.Held{Account: r.User, Amount: r.Amount, Debit: true} },
	Check: func(c credits, r request) error {
		if c.Free < r.Amount {
			return errors.New("insufficient credits")
		}
		return nil
	},
	Try:     func(c *credits, r request) { c.Free -= r.Amount; c.Held += r.Amount },
	Confirm: func(c *credits, r request) { c.Held -= r.Amount; c.Spent += r.Amount },
	Cancel:  func(c *credits, r request) { c.Held -= r.Amount; c.Free += r.Amount },
}

// ann's id would break a statement that did not pass it as an argument.
const ann = "ann o'?"

var annSlot = barrier.SlotOf(ann)

// database creates an empty database and returns its address and barrier schema.
type database func(t *testing.T) (address, schema string)

func sqlite(t *testing.T) (string, string) { return "sqlite:" + filepath.Join(t.TempDir(), "db"), "" }

var databases = map[string]database{"SQLite": sqlite}

// site is the participant in one region.
type site struct {
	gidTime  func(gid string) (int64, bool)
	t        *testing.T
	db       *sql.DB
	dialect  sqldb.Dialect
	p        *branch.Participant
	handler  http.Handler
	accounts *replicated.Accounts[credits]
	schema   string
	epoch    int64
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, status int, text string) {
	t.Helper()
	if err == nil || branch.Status(err) != status || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %d %v, want %d with %q", branch.Status(err), err, status, text)
	}
}

func newSite(t *testing.T, create database, home bool) *site {
	address, schema := create(t)
	db, d, err := sqldb.Open(t.Context(), address)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	must(t, barrier.MigrateSchema(t.Context(), db, d.Dialect, schema))
	must(t, d.Migrate(t.Context(), db, "CREATE TABLE IF NOT EXISTS credits (id varchar(128) PRIMARY KEY, free bigint, held bigint, spent bigint, tier varchar(20))"))
	s := &site{t: t, db: db, dialect: d, schema: schema, epoch: 101}
	s.start()
	s.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":101,"here":%t}]`, annSlot, home))
	return s
}

// start creates the participant, as a new process would.
func (s *site) start() { s.startWith(s.table()) }

func (s *site) startWith(table replicated.Table[credits]) {
	b, err := barrier.New(s.db, s.dialect.Dialect, barrier.Options{Schema: s.schema, GidTime: s.gidTime})
	must(s.t, err)
	s.p = branch.New(b, branch.Options{Timeout: time.Minute, Workers: 4, BatchMax: 2})
	s.t.Cleanup(s.p.Close)
	s.accounts, err = replicated.New(s.t.Context(), s.p, table)
	must(s.t, err)
	replicated.Handle(s.accounts, "spend", spend)
	s.handler = s.p.Handler()
}

// onEachDatabase runs test with ann's home in east, where she has 1,000. She is not yet open in west.
func onEachDatabase(t *testing.T, test func(t *testing.T, east, west *site)) {
	for name, create := range databases {
		t.Run(name, func(t *testing.T) {
			east := newSite(t, create, true)
			east.open(1000)
			test(t, east, newSite(t, create, false))
		})
	}
}

func (s *site) table() replicated.Table[credits] {
	write := func(statement string) func(context.Context, *sql.Tx, string, credits) error {
		return func(ctx context.Context, tx *sql.Tx, id string, c credits) error {
			_, err := tx.ExecContext(ctx, s.dialect.Q(statement), c.Free, c.Held, c.Spent, c.Tier, id)
			return err
		}
	}
	return replicated.Table[credits]{
		Name: "credits", ListQuery: "SELECT id FROM credits",
		Insert: write("INSERT INTO credits (free, held, spent, tier, id) VALUES (?, ?, ?, ?, ?)"),
		Update: write("UPDATE credits SET free = ?, held = ?, spent = ?, tier = ? WHERE id = ?"),
		Read: func(ctx context.Context, tx *sql.Tx, id string) (c credits, err error) {
			err = tx.QueryRowContext(ctx, s.dialect.Q("SELECT free, held, spent, tier FROM credits WHERE id = ?"), id).Scan(&c.Free, &c.Held, &c.Spent, &c.Tier)
			return c, err
		},
	}
}

func (s *site) open(free int64) {
	s.t.Helper()
	must(s.t, s.accounts.Open(s.t.Context(), ann, credits{Free: free}))
}

func (s *site) exec(statement string, args ...any) {
	s.t.Helper()
	_, err := s.db.ExecContext(s.t.Context(), s.dialect.Q(statement), args...)
	must(s.t, err)
}

func (s *site) want(free, held, spent int64) {
	s.t.Helper()
	must(s.t, sqldb.InTx(s.t.Context(), s.db, func(tx *sql.Tx) error {
		got, err := s.table().Read(s.t.Context(), tx, ann)
		if want := (credits{Free: free, Held: held, Spent: spent}); err == nil && got != want {
			err = fmt.Errorf("ann has %+v, want %+v", got, want)
		}
		return err
	}))
}

func payload(amount int64) []byte { return fmt.Appendf(nil, `{"User":%q,"Amount":%d}`, ann, amount) }

func (s *site) identity(gid, op string) *barrier.Call {
	return &barrier.Call{TransType: "tcc", Gid: gid, BranchID: "01", Op: op,
		Fence: barrier.Fence{Slot: barrier.SlotOf(gid), Epoch: s.epoch}, Account: barrier.Fence{Slot: annSlot, Epoch: s.epoch}}
}

func (s *site) call(gid string, amount int64, op string) error {
	return s.p.Call(s.t.Context(), "/spend/"+op, s.identity(gid, op), payload(amount))
}

func (s *site) do(gid string, amount int64, ops ...string) {
	s.t.Helper()
	for _, op := range ops {
		must(s.t, s.call(gid, amount, op))
	}
}

func (s *site) request(method, path, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	return w
}

func (s *site) ok(method, path, body string) string {
	s.t.Helper()
	w := s.request(method, path, body)
	if w.Code != http.StatusOK {
		s.t.Fatalf("%s: %d %s", path, w.Code, w.Body)
	}
	return w.Body.String()
}

func (s *site) fails(path, body, text string) {
	s.t.Helper()
	if w := s.request("POST", path, body); w.Code == http.StatusOK || !strings.Contains(w.Body.String(), text) {
		s.t.Fatalf("%s: %d %s, want an error with %q", path, w.Code, w.Body, text)
	}
}

func slotPath(action string, epoch int64) string {
	return fmt.Sprintf("/lockstep/%s?slot=%d&epoch=%d", action, annSlot, epoch)
}

func (s *site) release(epoch int64) (snapshot string) {
	s.t.Helper()
	s.ok("POST", "/lockstep/release", fmt.Sprintf(`[{"slot":%d,"epoch":%d}]`, annSlot, epoch))
	return s.ok("GET", slotPath("released", epoch), "")
}

func (s *site) adopt(epoch int64, options, snapshot string) {
	s.t.Helper()
	s.ok("POST", slotPath("adopt", epoch)+options, snapshot)
	s.epoch = epoch
}
