package sidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// shopSchema has the constraints that a team would give the example's tables.
var shopSchema = []string{
	"CREATE TABLE customers (id NAME PRIMARY KEY, email varchar(80) NOT NULL UNIQUE, name varchar(80) NOT NULL)",
	"CREATE TABLE wallets (id NAME PRIMARY KEY, balance bigint NOT NULL DEFAULT 0 CHECK (balance >= 0))",
	"CREATE TABLE stock (sku NAME PRIMARY KEY, on_hand bigint NOT NULL)",
	"CREATE TABLE orders (id NAME PRIMARY KEY, customer NAME, total bigint NOT NULL, placed_at MOMENT NULL, FOREIGN KEY (customer) REFERENCES customers (id) ON DELETE CASCADE)",
	`CREATE TABLE items (order_id NAME, sku NAME, qty bigint NOT NULL, PRIMARY KEY (order_id, sku), CONSTRAINT few CHECK (qty < 50),
		FOREIGN KEY (order_id) REFERENCES orders (id), FOREIGN KEY (sku) REFERENCES stock (sku))`,
	`CREATE TABLE holds (order_id NAME PRIMARY KEY, wallet NAME NOT NULL, remaining bigint NOT NULL, expires_at MOMENT NULL,
		FOREIGN KEY (order_id) REFERENCES orders (id), FOREIGN KEY (wallet) REFERENCES wallets (id))`,
}

func shopFile(t *testing.T) string {
	text, err := os.ReadFile("../../sidecar/shop/shop.yaml")
	must(t, err)
	return string(text)
}

// databaseName spells NAME as a text whose comparisons are exact.
func databaseName(d database, statement string) string {
	name := "varchar(40)"
	if d.dialect.Dialect == barrier.MySQL {
		name += " COLLATE utf8mb4_bin"
	}
	return strings.ReplaceAll(statement, "NAME", name)
}

func databaseWith(t *testing.T, create testdb.Create, statements ...string) database {
	d := newDatabase(t, create)
	for _, statement := range statements {
		d.exec(databaseName(d, statement))
	}
	return d
}

// rowRegions stands in for the coordinators of a file with tables. East is the home of every account.
type rowRegions struct {
	plansInWest bool
	*regions
	mu sync.Mutex
	// While isLagging, the parts that west lacks are kept in backlog.
	isLagging bool
	backlog   []step
}

func startRows(t *testing.T, text string, east, west database) *rowRegions {
	t.Helper()
	r := &rowRegions{regions: &regions{t: t}}
	r.restart(text, east, west)
	return r
}

func (r *rowRegions) restart(text string, databases ...database) {
	r.t.Helper()
	for i, d := range databases {
		s, err := d.start(text, Options{Name: "own", Coordinator: r})
		must(r.t, err)
		r.sites[i].Store(s)
	}
}

func startEmpty(t *testing.T, create testdb.Create, text string, schema ...string) *rowRegions {
	t.Helper()
	return startRows(t, text, databaseWith(t, create, schema...), databaseWith(t, create, schema...))
}

// startShop has ann with 100, the merchant max, and 10 pens.
func startShop(t *testing.T, create testdb.Create) *rowRegions {
	t.Helper()
	r := startEmpty(t, create, shopFile(t), shopSchema...)
	r.commits("sign-up", `{"id":"ann","email":"ann@example.com","name":"Ann"}`)
	r.commits("sign-up", `{"id":"max","email":"max@example.com","name":"Max"}`)
	r.commits("deposit", `{"wallet":"ann","amount":100}`)
	r.commits("add-article", `{"sku":"pen","qty":10}`)
	return r
}

func checkout(id string, qty int, holdFor string) string {
	return fmt.Sprintf(`{"id":%q,"buyer":"ann","total":30,"items":[{"sku":"pen","qty":%d}],"hold_for":%q}`, id, qty, holdFor)
}

// parted is a planned transaction.
type parted struct {
	r     *rowRegions
	parts []step
}

func (r *rowRegions) planRows(name, payload string) (parted, error) {
	planner := r.east()
	if r.plansInWest {
		planner = r.west()
	}
	made, err := planner.rows.plan(r.t.Context(), branch.PlanRequest{Name: name, Payload: []byte(payload), AcceptsParts: true})
	if err != nil {
		return parted{}, err
	}
	parts, err := plans.Split(made)
	tx := parted{r: r}
	for _, part := range parts {
		with, attachErr := plans.Attach([]byte("{}"), part.Plan)
		err = errors.Join(err, attachErr)
		tx.parts = append(tx.parts, step{fmt.Sprint("g", r.gids.Add(1)), name, part.Account, string(with)})
	}
	return tx, err
}

func (r *rowRegions) planned(name, payload string) parted {
	r.t.Helper()
	tx, err := r.planRows(name, payload)
	must(r.t, err)
	return tx
}

// try returns the cause of a refusal, after it has cancelled every part. A try that has to wait has the cause "waits".
func (tx parted) try() (cause, reason string) {
	for _, part := range tx.parts {
		if w := part.send(tx.r.east(), "try"); w.Code != 200 {
			tx.cancel()
			return map[int]string{409: w.Header().Get(protocol.CauseHeader), 425: "waits"}[w.Code], w.Body.String()
		}
	}
	return "", ""
}

func (tx parted) tried() parted {
	tx.r.t.Helper()
	if cause, reason := tx.try(); reason != "" {
		tx.r.t.Fatalf("%s was refused: %s %s", tx.parts[0].name, cause, reason)
	}
	return tx
}

func (tx parted) isRefused(want string) {
	tx.r.t.Helper()
	if cause, reason := tx.try(); cause != want {
		tx.r.t.Fatalf("%s got %q %s, want %s", tx.parts[0].name, cause, reason, want)
	}
}

func (tx parted) cancel() {
	for _, part := range tx.parts {
		part.succeeds(tx.r.east(), "cancel")
	}
}

func (tx parted) confirm() {
	for _, part := range tx.parts {
		part.succeeds(tx.r.east(), "confirm")
	}
	if tx.r.isLagging {
		tx.r.backlog = append(tx.r.backlog, tx.parts...)
		return
	}
	tx.r.arrive(tx.parts...)
}

// arrive applies parts in west, and then writes the waiting rows of both regions.
func (r *rowRegions) arrive(parts ...step) {
	for _, part := range parts {
		part.succeeds(r.west(), "apply")
	}
	for _, s := range r.both() {
		must(r.t, s.accounts.RetryRows(r.t.Context()))
	}
}

func (r *rowRegions) commits(name, payload string) {
	r.t.Helper()
	r.planned(name, payload).tried().confirm()
}

func (r *rowRegions) isInvalid(name, payload, text string) {
	r.t.Helper()
	if _, err := r.planRows(name, payload); !errors.Is(err, barrier.ErrInvalid) || !strings.Contains(err.Error(), text) {
		r.t.Fatalf("%s of %s: %v, want %q", name, payload, err, text)
	}
}

func (r *rowRegions) Execute(ctx context.Context, request client.Tx, _ client.Until) (client.State, error) {
	only := request.Branches[0]
	tx, err := r.planRows(strings.TrimSuffix(strings.TrimPrefix(only.Try, "lockstep://own/"), "/try"), string(only.Payload))
	if err != nil {
		return client.State{}, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if cause, reason := tx.try(); reason != "" {
		return aborting{cause: cause, reason: reason}.Execute(ctx, request, client.Settled)
	}
	tx.confirm()
	return client.State{Transaction: &apipb.Transaction{Phase: apipb.Phase_PHASE_COMMITTED}}, nil
}

func (r *rowRegions) Read(_ context.Context, request *client.ReadRequest) (values []*client.AccountValue, _ error) {
	names, err := json.Marshal(request.GetAccounts())
	for i, region := range []string{"east", "west"} {
		var states map[string]json.RawMessage
		if i > 0 && !request.GetEveryRegion() {
			break
		}
		err = errors.Join(err, json.Unmarshal(r.sites[i].Load().send("POST /lockstep/read", string(names)).Body.Bytes(), &states))
		for _, name := range request.GetAccounts() {
			values = append(values, &client.AccountValue{Account: name, Region: region, Value: states[name]})
		}
	}
	return values, err
}

// areEqual compares whole tables, and requires that no row waits or has drifted.
func (r *rowRegions) areEqual(tables ...string) {
	r.t.Helper()
	for _, table := range tables {
		query := "SELECT * FROM " + table + " ORDER BY 1, 2"
		r.west().has(query, r.east().query(query))
	}
	r.have("SELECT account, cause FROM lockstep_waiting", "")
	r.east().hasNoDrift()
	r.west().hasNoDrift()
}

var shopTables = []string{"customers", "wallets", "stock", "orders", "items", "holds"}
