package sidecar

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
)

// sweep runs the due rows of a table in east.
func (r *rowRegions) sweep(table string) {
	r.t.Helper()
	_, err := newDueSweep(r.east().Sidecar, r.east().rows.tables.named(table)).pass(r.t.Context())
	must(r.t, err)
}

func TestTheShopsTablesEndEqualInAnyOrderOfPostings(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		orders := uint64(5)
		if testing.Short() {
			orders = 1
		}
		for seed := range orders {
			r := startShop(t, create)
			r.isLagging = true
			r.commits("checkout", checkout("o1", 2, "0s"))
			r.commits("checkout", checkout("o2", 3, "0s"))
			r.commits("capture", `{"order":"o1","merchant":"max","amount":20}`)
			r.sweep("holds")
			r.commits("withdraw", `{"wallet":"ann","amount":80}`)
			r.commits("erase", `{"id":"ann","orders":["o1","o2"]}`)
			r.commits("sign-up", `{"id":"eve","email":"ann@example.com","name":"Eve"}`)
			rand.New(rand.NewPCG(seed, 0)).Shuffle(len(r.backlog), func(i, j int) { r.backlog[i], r.backlog[j] = r.backlog[j], r.backlog[i] })
			if seed == 1 {
				r.arrive(r.backlog...)
			}
			for _, part := range r.backlog {
				r.arrive(part)
			}
			r.areEqual(shopTables...)
			r.have("SELECT id, balance FROM wallets ORDER BY id", "eve 0; max 20")
			r.have("SELECT id, customer, qty, on_hand FROM orders JOIN items ON id = order_id JOIN stock ON stock.sku = items.sku ORDER BY id", "o1 NULL 2 5; o2 NULL 3 5")
			r.have("SELECT count(*) FROM lockstep_account WHERE record LIKE '%Ann%' AND id LIKE '%ann%'", "0")
			r.have("SELECT count(*) FROM lockstep_entry WHERE account = 'customers:{ann}' AND payload LIKE '%example.com%'", "0")
		}
	})
}

func TestARowMustExistOrNot(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startShop(t, create)
		r.planned("deposit", `{"wallet":"anne","amount":1}`).isRefused("row_not_found")
		r.planned("add-article", `{"sku":"pen","qty":1}`).isRefused("row_exists")
		open := r.planned("add-article", `{"sku":"i{n}k,%","qty":1}`).tried()
		r.planned("add-article", `{"sku":"i{n}k,%","qty":2}`).isRefused("locked")
		r.have("SELECT count(*) FROM stock", "1")
		open.cancel()
		r.commits("add-article", `{"sku":"i{n}k,%","qty":3}`)
		r.west().want("GET /tables/stock/i%7Bn%7Dk,%25", "", 200, `"on_hand":3`)
		r.west().want("GET /tables/stock/ink", "", 404, "")

		r.planned("checkout", checkout("o1", 11, "1h")).isRefused("below_min")
		r.planned("checkout", checkout("o1", 0, "1h")).isRefused("refused")
		r.isInvalid("checkout", checkout("o1", 50, "1h"), `the constraint "few"`)
		r.isInvalid("add-article", `{"sku":"x","qty":-1}`, "beyond its bound")
		r.isInvalid("sign-up", `{"id":"x","email":"x","name":"\u0000"}`, "zero byte")

		r.planned("erase", `{"id":"ann","orders":[]}`).isRefused("account_not_empty")
		r.commits("erase", `{"id":"max","orders":[]}`)
		r.planned("sign-up", `{"id":"max","email":"again@example.com","name":"Max"}`).isRefused("account_closed")
		r.east().has("SELECT count(*) FROM lockstep_entry WHERE payload LIKE '%again@%'", "0")
		r.areEqual(shopTables...)
	})
}

func TestAUniqueValueHasOneOwner(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startShop(t, create)
		signUp := func(id, email string) parted {
			return r.planned("sign-up", fmt.Sprintf(`{"id":%q,"email":%q,"name":"N"}`, id, email))
		}
		signUp("eve", "ANN@example.com").isRefused("value_taken")
		r.isInvalid("sign-up", `{"id":"j","email":"José@example.com","name":"J"}`, "printable ASCII")

		change := r.planned("change-email", `{"id":"ann","email":"new@example.com"}`).tried()
		signUp("eve", "ann@example.com").isRefused("value_taken") // The change may still abort.
		signUp("eve", "new@example.com").isRefused("value_taken")
		change.confirm()

		staleErasure := r.planned("erase", `{"id":"max","orders":[]}`)
		r.commits("change-email", `{"id":"max","email":"ann@example.com"}`)
		signUp("eve", "max@example.com").tried().confirm()
		staleErasure.isRefused("other_value") // It would release eve's claim.

		r.isLagging = true
		for _, step := range [][2]string{{"ann", "t"}, {"max", "new"}, {"ann", "ann"}} {
			r.commits("change-email", fmt.Sprintf(`{"id":%q,"email":"%s@example.com"}`, step[0], step[1]))
		}
		slices.Reverse(r.backlog)
		r.arrive(r.backlog...)
		r.have("SELECT id, email FROM customers ORDER BY id", "ann ann@example.com; eve max@example.com; max new@example.com")
		r.areEqual(shopTables...)
	})
}

func TestAParentOutlivesItsChildren(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startShop(t, create)
		order := r.planned("checkout", strings.Replace(checkout("o1", 1, "1h"), `30`, `100`, 1)).tried()
		r.planned("erase", `{"id":"ann","orders":[]}`).isRefused("waits")
		order.confirm()
		r.planned("erase", `{"id":"ann","orders":[]}`).isRefused("row_referenced")
		r.planned("erase", `{"id":"ann","orders":["o1"]}`).isRefused("account_not_empty")
		r.commits("capture", `{"order":"o1","merchant":"max","amount":100}`)

		r.isLagging = true
		r.commits("erase", `{"id":"ann","orders":["o1"]}`)
		r.arrive(r.backlog[0])
		r.west().has("SELECT orders.id, name FROM orders JOIN customers ON customers.id = customer", "o1 ") // No cascade, and no name.
		r.west().has("SELECT account FROM lockstep_waiting WHERE cause LIKE '%refers to it%'", "customers:{ann}")
		r.arrive(r.backlog...)
		r.areEqual(shopTables...)
	})
}

func TestADueHoldReturnsWhatIsLeftOnce(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		text := strings.Replace(shopFile(t), "expires_at: {type: timestamp}", "expires_at: {type: timestamp, replaceable: true}", 1) +
			"  extend: {rows: [{table: holds, id: payload.order, set: {expires_at: now + duration('1h')}}]}\n"
		r := startShop(t, create)
		r.restart(text, r.east().database, r.west().database)
		void := func(order string) parted { return r.planned("void", `{"lockstep_due":"holds:{`+order+`}"}`) }
		r.commits("checkout", checkout("early", 1, "72h"))
		r.commits("checkout", checkout("due", 1, "0s"))
		void("early").isRefused("refused")

		capture := r.planned("capture", `{"order":"due","merchant":"max","amount":10}`).tried()
		second := void("due")
		r.sweep("holds")
		second.isRefused("below_min")
		capture.cancel()
		r.have("SELECT remaining FROM holds ORDER BY order_id", "10; 30")

		stale, running := void("due"), void("due").tried()
		r.planned("extend", `{"order":"due"}`).isRefused("locked")
		running.cancel()
		r.commits("extend", `{"order":"due"}`)
		stale.isRefused("other_value")
		r.have("SELECT balance FROM wallets WHERE id = 'ann'", "60")
	})
}

func TestOnlyACallerThatStoresEveryPartGetsAPlan(t *testing.T) {
	r := startShop(t, testdb.SQLite)
	const deposit = `{"wallet":"ann","amount":1}`
	if _, err := r.east().rows.plan(t.Context(), branch.PlanRequest{Name: "deposit", Payload: []byte(deposit)}); !errors.Is(err, branch.ErrUnavailable) {
		t.Errorf("an older coordinator got %v", err)
	}
	r.east().want(callRoute("own", "deposit", "try"), deposit, 400, "only with the native Execute")

	held := r.planned("deposit", deposit).tried().parts[0]
	r.east().want("POST /lockstep/plans", fmt.Sprintf(`[{"path":"","payload":null,"gid":%q,"branch":"1","recall":true}]`, held.gid), 200, `"error":"an earlier attempt`)

	first, second := r.planned("checkout", checkout("o1", 1, "1h")).tried(), r.planned("checkout", checkout("o1", 1, "2h"))
	second.parts[0].gid = first.parts[0].gid
	if w := second.parts[0].send(r.east(), "try"); w.Code == 200 {
		t.Error("the first part of another plan has passed as a repeat")
	}
}

const peopleFile = `
name: staff
tables:
  people:
    id: id
    columns:
      login: {type: text}
      left_at: {type: timestamp, replaceable: true}
      deputy: {type: number, replaceable: true}
    unique: [{columns: login, unless: left_at}]
    references: {deputy: people}
branches:
  hire: {rows: [{table: people, id: payload.id, insert: {login: payload.login}}]}
  leave: {rows: [{table: people, id: payload.id, set: {left_at: now}}]}
  appoint: {rows: [{table: people, id: payload.id, set: {deputy: payload.deputy}}]}
  forget: {rows: [{table: people, each: payload.ids, id: item, delete: true}]}
  app: {}
`

const peopleTable = "CREATE TABLE people (id bigint PRIMARY KEY, login NAME NOT NULL, left_at MOMENT NULL, deputy bigint, FOREIGN KEY (deputy) REFERENCES people (id))"

func TestSoftDeletesAndRowsThatReferToEachOther(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startEmpty(t, create, peopleFile, peopleTable)
		if r.east().dialect.Dialect != barrier.MySQL {
			r.exec("CREATE UNIQUE INDEX logins ON people (login) WHERE left_at IS NULL")
			r.restart(peopleFile, r.east().database, r.west().database)
		}
		r.commits("hire", `{"id":9,"login":"first"}`)
		r.isLagging = true
		r.commits("hire", `{"id":1,"login":"kim"}`)
		r.planned("hire", `{"id":2,"login":"kim"}`).isRefused("value_taken")
		r.commits("leave", `{"id":1}`)
		r.east().deploy(`200 {"rows":[{"table":"people","id":2,"insert":{"login":"kim","deputy":1}}]}`)
		r.commits("app", `{}`)
		r.commits("appoint", `{"id":1,"deputy":2}`)
		r.planned("appoint", `{"id":1,"deputy":3}`).isRefused("row_not_found")
		slices.Reverse(r.backlog)
		r.arrive(r.backlog...)
		r.areEqual("people")

		r.isLagging = false
		r.planned("forget", `{"ids":[1]}`).isRefused("row_referenced")
		r.commits("forget", `{"ids":[1,2]}`)
		r.have("SELECT id FROM people", "9")
	})
}

func TestDriftOfARowIsRepairedAndNoErasedRowReturns(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startShop(t, create)
		r.commits("erase", `{"id":"max","orders":[]}`)
		east := r.east()
		east.exec("INSERT INTO customers VALUES ('max', 'max@example.com', 'Max')", "DELETE FROM stock")
		contains(t, strings.Count(east.want("GET /lockstep/check", "", 200, ""), `"row.exists"`), "2")
		r.planned("checkout", checkout("o1", 1, "1h")).isRefused("row_not_found")
		for _, account := range []string{"customers:{max}", "stock:{pen}"} {
			east.want("POST /lockstep/mend", fmt.Sprintf(`{"account":%q,"do":"row"}`, account), 200, "", fmt.Sprint("Lockstep-Account-Slot: ", barrier.SlotOf(account)), "Lockstep-Account-Epoch: 1")
		}
		r.areEqual(shopTables...)
		r.have("SELECT count(*) FROM lockstep_replaced", "0")
	})
}
