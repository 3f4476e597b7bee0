package sidecar

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
)

var shopRows = []string{
	"INSERT INTO customers VALUES ('ann', 'ann@example.com', 'Ann')", "INSERT INTO wallets VALUES ('ann', 0)", "INSERT INTO stock VALUES ('pen', 5)",
	"INSERT INTO orders VALUES ('old', 'ann', 7, NULL)", "INSERT INTO items VALUES ('old', 'pen', 1)",
}

func (r *rowRegions) awaitsAdoption(name, payload, text string) {
	r.t.Helper()
	if _, err := r.planRows(name, payload); !errors.Is(err, branch.ErrUnavailable) || !strings.Contains(err.Error(), text) {
		r.t.Fatalf("before the adoption: %v", err)
	}
}

func TestExistingRowsAreAdoptedWithTheirLinks(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		articles := "INSERT INTO stock VALUES ('0', 1)"
		for i := 1; i < 2*adoptionPage && !testing.Short() || i < 150; i++ {
			articles += fmt.Sprintf(", ('%d', 1)", i)
		}
		r := startRows(t, shopFile(t), databaseWith(t, create, slices.Concat(shopSchema, shopRows, []string{articles})...), databaseWith(t, create, shopSchema...))
		r.awaitsAdoption("deposit", `{"wallet":"ann","amount":1}`, "call POST /adoption")
		r.east().want("GET /tables/stock/pen", "", 503, "not adopted")

		r.east().exec("INSERT INTO customers VALUES ('bad', 'é', 'N')")
		r.east().want("POST /adoption", "", 409, `row \"bad\" of customers`)
		r.awaitsAdoption("deposit", `{"wallet":"ann","amount":1}`, `row "bad"`)
		r.east().exec("DELETE FROM customers WHERE id = 'bad'")
		r.east().want("POST /adoption", "", 200, `"adopted":0,"undelivered":0,"extended":0,"complete":true`)
		r.areEqual(shopTables...)

		r.planned("sign-up", `{"id":"eve","email":"ann@example.com","name":"Eve"}`).isRefused("value_taken")
		r.planned("erase", `{"id":"ann","orders":[]}`).isRefused("row_referenced")
	})
}

func TestRowsOfAnotherRegionKeepTheTablesUnadopted(t *testing.T) {
	r := startRows(t, shopFile(t), databaseWith(t, testdb.SQLite, shopSchema...), databaseWith(t, testdb.SQLite, slices.Concat(shopSchema, shopRows)...))
	r.awaitsAdoption("add-article", `{"sku":"pen","qty":1}`, "in west")
}

func TestANewConstraintWaitsForAnAdoption(t *testing.T) {
	r := startShop(t, testdb.SQLite)
	r.commits("sign-up", `{"id":"twin","email":"twin@example.com","name":"Ann"}`)
	r.restart(strings.Replace(shopFile(t), "unique: [", "unique: [name, ", 1), r.east().database, r.west().database)
	const signUp = `{"id":"eve","email":"eve@example.com","name":"Max"}`
	r.awaitsAdoption("sign-up", signUp, "not adopted")
	r.east().want("POST /adoption", "", 409, "another row has this value of customers.name")

	r.restart(shopFile(t), r.east().database, r.west().database)
	r.east().want("POST /adoption", "", 200, `"complete":true`)
	r.commits("erase", `{"id":"twin","orders":[]}`)
	r.restart(strings.Replace(shopFile(t), "unique: [", "unique: [name, ", 1), r.east().database, r.west().database)
	r.east().want("POST /adoption", "", 200, `"complete":true`)
	r.planned("sign-up", signUp).isRefused("value_taken")
}

func findingsFor(d database, text string, severity Severity) string {
	d.t.Helper()
	c, err := parse([]byte(text))
	must(d.t, err)
	findings, err := Check(d.t.Context(), c, d.db, d.dialect)
	must(d.t, err)
	return strings.Join(findings.AtLeast(severity), "\n")
}

func TestTheCheckRequiresEachConstraintInTheFile(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		d, file := databaseWith(t, create, shopSchema...), shopFile(t)
		if found := findingsFor(d, file, Warning); found != "" {
			t.Fatal(found)
		}
		d.has("SELECT count(*) FROM customers", "0")
		contains(t, findingsFor(d, strings.Replace(file, "unique: [{columns: email, ignore_case: true}]", "", 1), Refusal), "add {columns: [email]")
		contains(t, findingsFor(d, strings.Replace(file, "references: {customer: customers}", "", 1), Refusal), "add {customer: customers}")
		contains(t, findingsFor(d, strings.Replace(file, "qty: 2}]", "qty: two}]", 1), Obstacle), `branch "checkout" would answer 400`)

		folding := map[barrier.Dialect]string{barrier.PostgreSQL: "lower(name)", barrier.MySQL: "name", barrier.SQLite: "name COLLATE NOCASE"}[d.dialect.Dialect]
		if d.dialect.Dialect == barrier.MySQL {
			d.exec("ALTER TABLE customers MODIFY name varchar(80) COLLATE utf8mb4_general_ci NOT NULL")
		}
		d.exec("CREATE UNIQUE INDEX names ON customers (" + folding + ")")
		contains(t, findingsFor(d, strings.Replace(file, "unique: [", "unique: [name, ", 1), Refusal), "add {columns: [name], ignore_case: true}")

		d.exec(databaseName(d, "CREATE TABLE log (who NAME, FOREIGN KEY (who) REFERENCES customers (id))"))
		contains(t, findingsFor(d, file, Refusal), `could keep a deleted row of "customers"`)

		prefix := "substr(email, 1, 3)"
		if d.dialect.Dialect == barrier.MySQL {
			prefix = "email(3)"
		}
		d.exec("CREATE UNIQUE INDEX prefixes ON customers (" + prefix + ")")
		contains(t, findingsFor(d, file, Refusal), `"prefixes" of "customers" cannot be kept across regions`)
	})
}

func TestATableHasOneOwner(t *testing.T) {
	const single = "{table: stock, id: sku, account_field: sku, columns: {on_hand: {min: 0}}, branches: {take: {try: {on_hand: '-1'}}}}"
	contains(t, findingsFor(startShop(t, testdb.SQLite).east().database, single, Refusal), `belongs to the file with the name "shop"`)

	d := databaseWith(t, testdb.SQLite, shopSchema...)
	s, err := d.start(single, Options{})
	must(t, err)
	s.want("POST /accounts", `{"id":"pen","row":{"on_hand":1}}`, 204, "")
	contains(t, findingsFor(d, shopFile(t), Refusal), "belongs to a sidecar whose file has the key table")
	d.exec("DELETE FROM lockstep_listing") // The first release of the sidecar wrote none.
	contains(t, findingsFor(d, shopFile(t), Refusal), "belongs to a sidecar whose file has the key table")
}

func TestADraftOfSeveralTablesRunsUnderTheGuard(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		schema := slices.Concat(shopSchema, []string{"CREATE TABLE tags (tag varchar(20) PRIMARY KEY)"})
		east, west := databaseWith(t, create, slices.Concat(schema, shopRows)...), databaseWith(t, create, schema...)
		text, err := DraftTables(t.Context(), east.db, east.dialect, "shop", append(slices.Clone(shopTables), "tags"), []string{"wallets.balance", "stock.on_hand"})
		must(t, err)
		if found := findingsFor(east, string(text), Obstacle); found != "" {
			t.Fatalf("%s\n%s", found, text)
		}
		r := startRows(t, string(text), east, west)
		statements, err := GuardStatements(t.Context(), r.east().config, east.db, east.dialect, false)
		must(t, err)
		for _, statement := range statements {
			_, err := east.db.ExecContext(t.Context(), statement)
			must(t, err)
		}
		east.db.SetMaxIdleConns(0) // MySQL's connections remember that the sidecar has used them.
		east.db.SetMaxIdleConns(2)
		contains(t, east.try("DELETE FROM items"), "delete the row through a branch")
		contains(t, east.try("INSERT INTO tags VALUES ('x')"), "insert the row through a branch")

		r.east().want("POST /adoption", "", 200, `"complete":true`)
		r.commits("insert-tags", `{"tag":"new"}`)
		r.commits("credit-wallets", `{"id":"ann","amount":5}`)
		r.planned("delete-orders", `{"id":"old"}`).isRefused("row_referenced")
		r.commits("delete-items", `{"order_id":"old","sku":"pen"}`)
		r.commits("delete-orders", `{"id":"old"}`)
		r.areEqual(shopTables...)
	})
}

func TestAWrongFileWithTablesIsExplained(t *testing.T) {
	for _, c := range [][3]string{
		{"name: shop", "name: stock", "no table's name"},
		{"name: shop", "name: shop\naccount_field: id", "each row of a branch names its own id"},
		{"name: {type: text}", "name: {type: text, personal: true}", "tables.customers.columns.name"},
		{"ignore_case: true", "ignorecase: true", `unique has no key "ignorecase"`},
		{"ignore_case: true", "unless: name", "give it nullable: true"},
		{"columns: email", "columns: mail", "tables.customers.unique.mail"},
		{"{customer: customers}", "{customer: items}", "whose id is one column"},
		{"unique: [", "references: {name: orders}\n    unique: [", "form a circle"},
		{"remaining: {min: 0}", "remaining: {}", "due.while"},
		{"wallets.balance", "balance", "TABLE.COLUMN"},
		{"{table: stock, id: payload.sku", "{table: stock, id: new_id()", "must name at least one row"},
		{"{table: stock, id: payload.sku", "{table: stok, id: payload.sku", "add-article.rows[0].table"},
		{"set: {email:", "set: {name:", "no such replaceable column"},
		{"insert: {}", "insert: {id: payload.id}", "insert.id"},
		{"confirm: {balance: payload.amount}", "confirm: {balance: }", "has no value"},
		{"id: payload.wallet, confirm", "id: item, confirm", "undeclared reference to 'item'"},
	} {
		_, err := parse([]byte(strings.Replace(shopFile(t), c[0], c[1], 1)))
		contains(t, err, c[2])
	}
}

func TestAnAdoptionTakesNoValuesFromAnotherRegion(t *testing.T) {
	withBalance := func(balance string) database {
		return databaseWith(t, testdb.SQLite, append(slices.Clone(shopSchema), "INSERT INTO wallets VALUES ('ann', "+balance+")")...)
	}
	r := startRows(t, shopFile(t), withBalance("100"), withBalance("7000"))
	r.plansInWest = true // A coordinator asks west if east's sidecar does not answer in time.
	r.east().want("POST /adoption", "", 409, "a region that has other rows")
	r.plansInWest = false
	r.east().want("POST /adoption", "", 200, `"complete":true`)
	r.have("SELECT balance FROM wallets", "100")
}

func TestAnEarlierFileWaitsAfterAFailedAdoption(t *testing.T) {
	const old = `
name: own
tables:
  users: {id: id, columns: {email: {type: text}}, unique: [email]}
branches:
  add: {rows: [{table: users, id: payload.id, insert: {email: payload.email}}]}
`
	r := startEmpty(t, testdb.SQLite, old, "CREATE TABLE users (id text PRIMARY KEY, email text NOT NULL UNIQUE)")
	for id, email := range []string{"Ann@x", "bob@x", "BOB@x"} {
		r.commits("add", fmt.Sprintf(`{"id":"u%d","email":%q}`, id, email))
	}
	r.restart(strings.Replace(old, "[email]", "[{columns: email, ignore_case: true}]", 1), r.east().database, r.west().database)
	r.east().want("POST /adoption", "", 409, "another row has this value")
	r.restart(old, r.east().database, r.west().database)
	const second = `{"id":"d","email":"Ann@x"}`
	if _, err := r.planRows("add", second); err == nil || !strings.Contains(err.Error(), "not adopted yet") {
		t.Fatalf("a plan before the rows have their earlier links again: %v", err)
	}
	r.east().want("POST /adoption", "", 200, `"complete":true`)
	r.planned("add", second).isRefused("value_taken")
}

// A finding would block the account at a failover.
func TestARowIsDriftOnlyAfterTheAdoption(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startRows(t, shopFile(t), databaseWith(t, create, append(slices.Clone(shopSchema), "INSERT INTO wallets VALUES ('ann', 1)")...), databaseWith(t, create, shopSchema...))
		r.east().want("GET /lockstep/check", "", 200, `"unopened":true,"adopting":true`)
		r.east().want("POST /adoption", "", 200, `"complete":true`)
		r.east().exec("INSERT INTO wallets VALUES ('by-hand', 1)")
		if summaries := r.east().want("GET /lockstep/check", "", 200, `"unopened":true`); strings.Contains(summaries, "adopting") {
			t.Fatal(summaries)
		}
	})
}
