package sidecar

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
)

// shape is a kind of table that applications have. Its first two rows have 100 in the drafted balance.
type shape struct {
	table, columns, rows string
	ids                  [2]string
	// amount is moved from the first row to the second. left is in the read of the first row afterwards.
	amount, left string
	// edit is a change of descriptive columns, as a read then spells it.
	edit string
}

const (
	firstUUID  = "0a000000-0000-4000-8000-000000000001"
	secondUUID = "0b000000-0000-4000-8000-000000000002"
)

var shapes = map[string]shape{
	"a benchmark's accounts with padding": {"accounts", "aid int PRIMARY KEY, bid int, abalance int, filler char(20)",
		"VALUES (1, 1, 100, ''), (2, NULL, 100, NULL)", [2]string{"1", "2"}, "30", `"abalance":70`, `"bid":null,"filler":"x"`},
	"a sample with nullable money": {"wallets", "id SERIAL, user_id varchar(255), money int DEFAULT 0",
		"(user_id, money) VALUES ('u1', 100), ('', 100)", [2]string{"1", "2"}, "30", `"money":70`, `"user_id":"Zoë 李"`},
	"stock with mixed-case names": {"StockLevel", "id SERIAL, «createdAt» WALLTIME NOT NULL, «stockOnHand» int NOT NULL, «stockAllocated» int NOT NULL, «variantId» int NOT NULL, CHECK («stockAllocated» BETWEEN 0 AND «stockOnHand»)",
		"(«createdAt», «stockOnHand», «stockAllocated», «variantId») VALUES ('2030-01-02 03:04:05', 100, 20, 1), ('1999-12-31 23:59:59', 100, 0, 2)", [2]string{"1", "2"}, "30", `"stockAllocated":20,"stockOnHand":70`, `"createdAt":"2031-01-01T00:00:00.7Z"`},
	"stock with prices and unsigned counts": {"records", "id SERIAL, quantity int UNSIGNED CHECK (quantity >= 0), allocated int, price decimal(12,2), partner_id int NOT NULL, sku varchar(30) NOT NULL, UNIQUE (partner_id, sku), FOREIGN KEY (partner_id) REFERENCES parents (id)",
		"(quantity, allocated, price, partner_id, sku) VALUES (100, NULL, 9.90, 1, 'a'), (100, 3, NULL, 2, 'a')", [2]string{"1", "2"}, "30", `"price":"9.9","quantity":70`, `"price":"10.05"`},
	"stock with flags and soft deletion": {"items", "id SERIAL, count_on_hand int NOT NULL, backorderable boolean DEFAULT FALSE, deleted_at MOMENT NULL, updated_at MOMENT NOT NULL, weight double precision",
		"(count_on_hand, backorderable, updated_at, weight) VALUES (100, TRUE, '2030-01-02 03:04:05.123456', 0.1), (100, NULL, '2030-01-02 03:04:05', NULL)", [2]string{"1", "2"}, "30", `"backorderable":true,"count_on_hand":70,"deleted_at":null`, `"deleted_at":"2031-05-06T07:08:09.5Z"`},
	"wallets with UUIDs": {"credits", "id GUID PRIMARY KEY, customer GUID NOT NULL, credits_balance decimal(30,5) NOT NULL, status smallint NOT NULL, token BYTES",
		"VALUES ('" + firstUUID + "', '" + secondUUID + "', 100, 0, NULL), ('" + secondUUID + "', '" + secondUUID + "', 100, 1, NULL)", [2]string{firstUUID, secondUUID}, `"0.00001"`, `"credits_balance":"99.99999"`, `"customer":"` + firstUUID + `"`},
	"stock with a CHECK": {"stock", "id SERIAL, quantity int NOT NULL, warehouse_id int NOT NULL, CONSTRAINT in_range CHECK (quantity > -1 AND quantity <= 150), FOREIGN KEY (warehouse_id) REFERENCES parents (id)",
		"(quantity, warehouse_id) VALUES (100, 1), (100, 1)", [2]string{"1", "2"}, "50", `"quantity":50`, `"warehouse_id":2`},
	"a sample with a trading balance": {"user_account", "id SERIAL, user_id int UNIQUE, balance decimal(10,2) NOT NULL DEFAULT 0, trading_balance decimal(10,2) NOT NULL DEFAULT 0, note text, update_time WALLTIME DEFAULT CURRENT_TIMESTAMP",
		"(user_id, balance) VALUES (1, 100), (2, 100)", [2]string{"1", "2"}, "0.1", `"balance":"99.90"`, `"note":""`},
	"gift cards": {"cards", "id SERIAL, code varchar(16) NOT NULL UNIQUE, is_active boolean NOT NULL, current_balance decimal(12,3) NOT NULL CHECK (current_balance IS NULL OR current_balance >= 0.000), expiry date, metadata DOCUMENT NOT NULL",
		`(code, is_active, current_balance, expiry, metadata) VALUES ('a', FALSE, 100, '2030-02-28', '{"a":[1.5,null],"b":"<é>"}'), ('b', TRUE, 100, NULL, 'null')`, [2]string{"1", "2"}, `"12.345"`, `"current_balance":"87.655","expiry":"2030-02-28","is_active":false`, `"is_active":true,"metadata":{"n":1e2,"z":9007199254740993}`},
	"levels with text ids and bare numerics": {"levels", "id varchar(40) PRIMARY KEY, stocked_quantity numeric NOT NULL, raw DOCUMENT, state varchar(8) NOT NULL CHECK (state IN ('on', 'off?'))",
		`VALUES ('lev_a,b', 100, '{"value":"100"}', 'on'), ('lev_''2', 100, NULL, 'on')`, [2]string{"lev_a,b", "lev_'2"}, "30", `"stocked_quantity":"70`, `"raw":null,"state":"off?"`},
	"source items with a text in the key": {"source_items", "source varchar(20) NOT NULL, sku varchar(20) NOT NULL, qty decimal(12,4) NOT NULL, in_stock boolean NOT NULL, PRIMARY KEY (source, sku)",
		"VALUES ('a', 'b,5%', 100, TRUE), ('a,b', '5%', 100, TRUE)", [2]string{"a,b%2C5%25", "a%2Cb,5%25"}, `"1e-4"`, `"qty":"99.9999"`, `"in_stock":false`},
	"customers with a key of three parts": {"customers", "w smallint NOT NULL, d smallint NOT NULL, c int NOT NULL, balance decimal(12,2) NOT NULL, credit_limit decimal(12,2) NOT NULL, credit char(2) NOT NULL, PRIMARY KEY (w, d, c), CHECK (balance + credit_limit >= 0)",
		"VALUES (1, 1, 7, 100, 50, 'GC'), (2, 1, 7, 100, 0, 'BC'), (1, 2, 7, -10, 50, 'BC')", [2]string{"1,1,7", "2,1,7"}, `"130.50"`, `"balance":"-30.50"`, `"credit":"BC"`},
}

var parentRows = []string{"CREATE TABLE parents (id int PRIMARY KEY)", "INSERT INTO parents VALUES (1), (2)"}

func TestEachShapeRunsWithItsDraftedFile(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		for name, s := range shapes {
			t.Run(name, func(t *testing.T) { s.run(t, create) })
		}
	})
}

func (s shape) run(t *testing.T, create testdb.Create) {
	table := "«" + s.table + "»"
	schema := append(slices.Clone(parentRows), "CREATE TABLE "+table+" ("+s.columns+")")
	east, west := newDatabase(t, create, append(schema, "INSERT INTO "+table+" "+s.rows)...), newDatabase(t, create, schema...)
	everything := "SELECT * FROM " + table + " ORDER BY 1, 2"
	before := east.query(everything)
	draft, err := Draft(t.Context(), east.db, east.dialect, s.table, nil)
	must(t, err)
	if found := east.findings(string(draft)); strings.Contains(found, "error: ") || strings.Contains(found, "obstacle: ") {
		t.Fatalf("%s\n%s", draft, found)
	}
	r := startRegions(t, string(draft), east, west)
	for _, site := range r.both() {
		site.guard(false)
	}
	r.adopt()
	if east.dialect.Dialect == barrier.PostgreSQL && s.table == "levels" { // A bare numeric keeps the digits with which it is written.
		everything = "SELECT id, trim_scale(stocked_quantity), raw, state FROM levels ORDER BY 1"
	}
	r.have(everything, before)

	first := "/accounts/" + url.PathEscape(s.ids[0])
	r.step("debit", s.ids[0], 151).isRefused(r.east(), "below_min")
	r.step("debit", s.ids[0], s.amount).succeeds(r.east(), "try", "cancel")
	r.have(everything, before)
	r.commit("debit", s.ids[0], s.amount)
	r.commit("credit", s.ids[1], s.amount)
	r.west().want("GET "+first, "", 200, s.left)
	r.west().want("PATCH "+first, `{"row":{`+s.edit+`}}`, 204, "")
	r.west().want("GET "+first, "", 200, s.edit)
	west.has(everything, east.query(everything))
	r.agree()
	r.deploy(string(draft))

	var after *string
	listed := map[string]bool{}
	for range strings.Split(before, "; ") {
		page, err := r.west().table.List(t.Context(), west.db, after, 1)
		must(t, err)
		after = &page[0]
		listed[page[0]] = true
	}
	if !listed[s.ids[0]] || !listed[s.ids[1]] {
		t.Errorf("pages of one row list %v", listed)
	}
}

func TestAQualifiedNameWorksAndCannotBeRespelled(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		d := newDatabase(t, create, cardTable, cardRows)
		qualified := cmp.Or(d.schema, "main") + ".cards"
		s, err := d.start(strings.Replace(cardFile, "cards", qualified, 1), Options{CreateTables: true})
		must(t, err)
		s.want("POST /adoption", "", 200, `"adopted":2`)
		d.refuses(cardFile, `stored under the name "`+qualified)
	})
}

func TestAnAmountIsExactOrInvalid(t *testing.T) {
	const text = `{table: t, id: id, account_field: member, columns: {n: {type: decimal, scale: 2}}, history: {log: {sum: decimal}}, branches: {app: {},
  fee: {confirm: {n: decimal(payload.n) * 3 - decimal("0.10")}, append: {log: {sum: decimal(payload.n)}}}}}`
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		s, err := openSite(t, create, text)
		must(t, err)
		for given, want := range map[string]string{`"0.1"`: `:20}`, `0.1`: `:20}`, `7`: `:2090}`, `"0.001"`: "at most 2 digits", `0.30000000000000004`: "exact decimal", `"NaN"`: "exact decimal",
			`"1/3"`: "exact decimal", `"0x10"`: "exact decimal", `null`: "exact decimal", `"1e999"`: "within the column's range", `"90071992547409.92"`: "beyond the limit"} {
			answer := s.ask("", "fee", `{"member":"ann","n":`+given+`}`)
			contains(t, string(answer.Plan)+answer.Error, want)
		}
		s.deploy(`200 {"amount":2,"confirm":{"n":90071992547409.91}}`)
		contains(t, string(s.ask("", "app", annsPayload).Plan), `"amount":200,`, ":9007199254740991}")
		s.want("POST /accounts", `{"id":"ann","row":{"n":"1.005"}}`, 400, "row.n")
		s.want("POST /accounts", `{"id":"ann","row":{"n":1.1}}`, 204, "")
		s.call("g", "fee", "apply", `{"member":"ann","n":"0.25"}`, 200, "")
		s.has("SELECT count(*) FROM t, log WHERE n = 1.75 AND sum = 0.25", "1")
	})
}

func TestADraftKnowsTheColumnsOfORMs(t *testing.T) {
	d := newDatabase(t, testdb.SQLite, "CREATE TABLE cards (id bigint PRIMARY KEY, lock_version int, status int, n int, createdAt datetime)", "INSERT INTO cards VALUES (1, 1, 1, 1, 1893456000000)")
	draft, err := Draft(t.Context(), d.db, d.dialect, "cards", []string{"n"})
	must(t, err)
	contains(t, string(draft), "ids: sidecar", "lock_version: {type: number, copy_only: true}", "status: {type: number, editable: true}", "createdAt: {type: number")
	if found := d.findings(string(draft)); found != "" {
		t.Error(found)
	}
}
