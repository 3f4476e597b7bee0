package sidecar

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
)

const (
	cardTable = "CREATE TABLE cards (id bigint PRIMARY KEY, balance int NOT NULL CHECK (balance >= 0), note varchar(20) DEFAULT 'none')"
	cardRows  = "INSERT INTO cards (id, balance) VALUES (1, 100), (2, 100)"
	cardFile  = `table: cards
id: id
account_field: account
columns:
  balance: {min: 0}
branches:
  debit: {try: {balance: -payload.amount}}
  credit: {confirm: {balance: payload.amount}}
`
)

func cardFileWith(columns ...string) string {
	return strings.Replace(cardFile, "branches:", "  "+strings.Join(columns, "\n  ")+"\nbranches:", 1)
}

func TestAnIDMustIdentifyOneRow(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := adoptedRegions(t, create, cardFile, cardRows, "CREATE TABLE cards (site int NOT NULL DEFAULT 1, id int NOT NULL, balance int, PRIMARY KEY (site, id))")
		contains(t, r.east().findings(cardFile), "obstacle: no unique index")
		r.commit("debit", "1", 10)
		r.east().exec("INSERT INTO cards VALUES (2, 1, 7000)")
		contains(t, r.step("debit", "1", 10).send(r.east(), "try").Body, "several rows")
		r.east().has("SELECT balance FROM cards WHERE id = 1 ORDER BY site", "90; 7000")
		r.east().refuses(cardFile, `several rows of "cards" have the id "1"`)
		r.east().refuses(strings.Replace(cardFile, "id: id", "id: [site, id]", 1), "restore the key id")
	})
}

func TestANewlyListedColumnKeepsItsValues(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := adoptedRegions(t, create, cardFile, cardRows, cardTable)
		r.exec("ALTER TABLE cards ADD bonus int NOT NULL DEFAULT 500")
		r.east().exec("UPDATE cards SET note = 'Ann', bonus = 0 WHERE id = 1", "UPDATE cards SET bonus = 7 WHERE id = 2")
		r.west().exec("UPDATE cards SET note = 'Bob', bonus = 8 WHERE id = 2", "DROP TABLE lockstep_listing") // West is just being upgraded.
		for _, s := range r.both() {
			s.refuses(cardFileWith("bonus: {}", "note: {type: text}"), `"bonus" is newly listed`, `"note" is newly listed`)
		}
		r.deploy(cardFileWith("bonus: {min: 0, adopt: true}", "note: {type: text, adopt: true}") + "  use: {try: {bonus: -payload.amount}}\n")
		const values = "SELECT balance, bonus, note FROM cards ORDER BY id"
		r.commit("debit", "2", 1)
		r.west().repair("2")
		r.step("use", "2", 1).isRefused(r.east(), "column_not_adopted")
		r.east().want("GET /accounts/2", "", 200, `"unadopted":["bonus","note"]`)
		r.agree()

		r.west().want("POST /adoption", "", 409, "bonus differs between the regions east and west")
		r.west().has(values, "100 0 Ann; 99 8 Bob")
		r.west().exec("UPDATE cards SET bonus = 7 WHERE id = 2")
		open := r.step(adoptBranch, "2", 0).succeeds(r.east(), "try")
		late := r.step(adoptBranch, "2", 0)
		r.west().want("POST /adoption", "", 503, "locked")
		open.succeeds(r.east(), "cancel")
		r.west().want("POST /adoption", "", 200, `"extended":1`)
		late.isRefused(r.east(), "already_adopted")
		r.commit("use", "2", 2)
		r.have(values, "100 0 Ann; 99 5 Bob")
		r.agree()
	})
}

func TestARepairKeepsWhatItReplacesAndTouchesNothingElse(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		text := cardFileWith("name: {type: text, nullable: true, personal: true}", "unused: {}", "seen: {type: timestamp, copy_only: true}")
		r := adoptedRegions(t, create, text, cardRows, "CREATE TABLE cards (id int PRIMARY KEY, balance int, name varchar(9) DEFAULT '', unused int, note text, seen WALLTIME TOUCHED)")
		east := r.east()
		r.commit("debit", "1", 100)
		east.exec("UPDATE cards SET note = 'own', seen = '2030-01-01 00:00:00'")
		r.agree()
		east.exec("UPDATE cards SET balance = 7", "UPDATE cards SET name = 'Ann' WHERE id = 1")
		r.deploy(text) // Drift must not keep a sidecar from starting.
		for _, id := range []string{"1", "2", "2"} {
			east.repair(id)
		}
		east.has("SELECT balance, name, unused, note FROM cards WHERE seen IS NOT NULL ORDER BY id", "0 NULL NULL own; 100  NULL own")
		const kept = "SELECT account, column_name, old_value FROM lockstep_replaced ORDER BY 1, 2"
		east.has(kept, "1 balance 7; 1 name Ann; 2 balance 7")
		east.want("POST /accounts/1/close", "", 204, "")
		east.has(kept, "1 balance 7; 2 balance 7")
	})
}

func TestARepairLeavesARowThatWasNeverAdopted(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startRegions(t, cardFile, newDatabase(t, create, cardTable, cardRows), newDatabase(t, create, cardTable, cardRows, "UPDATE cards SET balance = 7000 WHERE id = 2"))
		r.east().want("POST /adoption", "", 200, `"undelivered_ids":["1","2"],"extended":0,"complete":false,"left_behind":["note"]`)
		for id, want := range map[string]string{"1": `"after"`, "2": "never adopted"} {
			contains(t, r.west().mend(id, `"do":"import","source":`+r.east().mend(id, `"do":"export"`).Body.String()).Body, want)
		}
		r.west().has("SELECT balance FROM cards ORDER BY id", "100; 7000")
	})
}

func TestAValueThatDoesNotFitItsScaleIsNeverRounded(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		text := strings.Replace(cardFile, "{min: 0}", "{type: decimal, scale: 2, min: 0}", 1)
		s, err := openSite(t, create, text, "CREATE TABLE cards (id int PRIMARY KEY, balance decimal(9,3))", "INSERT INTO cards VALUES (1, 1.5), (2, 1.005)")
		must(t, err)
		contains(t, s.findings(text), `obstacle: row "2": balance contains "1.005"`)
		s.want("POST /adoption", "", 409, "1 rows were not adopted")
		s.exec("UPDATE cards SET balance = 1.501 WHERE id = 1")
		contains(t, s.want("GET /lockstep/check", "", 200, `"row.balance"`), "1.501", `1.50\"`)
		s.repair("1")
		s.has("SELECT old_value FROM lockstep_replaced", `"1.501"`)
		s.has("SELECT count(*) FROM cards WHERE balance IN (1.5, 1.005)", "2")
		s.refuses(strings.Replace(text, "scale: 2", "scale: 3", 1), "a value for balance (decimal2)")
	})
}

func TestAMissingParentIsNamedAndStopsNoMoney(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		text := cardFileWith("owner: {type: number, editable: true}", "state: {type: text, editable: true}") + "  spend: {require: {state: \"'on'\", owner: '1'}, try: {balance: -payload.amount}}\n"
		r := adoptedRegions(t, create, text, cardRows, append(slices.Clone(parentRows),
			"CREATE TABLE cards (id int PRIMARY KEY, balance int, owner int DEFAULT 1, state varchar(3) DEFAULT 'on', CONSTRAINT known CHECK (state <> 'x'), FOREIGN KEY (owner) REFERENCES parents (id))")...)
		east, west := r.east(), r.west()
		east.want("PATCH /accounts/1", `{"row":{"state":"x"}}`, 409, "known")
		east.want("PATCH /accounts/1", `{"row":{"owner":3}}`, 409, "no parent")
		east.want("PATCH /accounts/1", `{"row":{"owner":1.5}}`, 400, "cannot hold")
		east.want("PATCH /accounts/1", `{"row":{"balance":3}}`, 400, "editable")
		east.want("PATCH /accounts/9", `{"row":{"owner":1}}`, 404, "")
		east.want("POST /accounts", `{"id":"3","row":{"owner":3}}`, 409, "with id = 3")
		east.want("POST /accounts", `{"id":"3","row":{"state":"x"}}`, 409, "known")
		_, err := r.plan(editBranch, "1", `{"account":"1","lockstep_replace":{"owner?number":{"from":"1","to":"one"}}}`)
		contains(t, err, "cannot be changed")

		r.commit("spend", "1", 1)
		east.exec("INSERT INTO parents VALUES (3)")
		east.want("PATCH /accounts/1", `{"row":{"owner":3}}`, 204, "")
		r.step("spend", "1", 1).isRefused(east, "other_value")
		r.commit("debit", "1", 1)
		west.has("SELECT balance, owner FROM cards WHERE id = 1", "98 1")
		contains(t, west.mend("1", `"do":"row"`).Body, "parents", "with id = 3")
		east.want("POST /accounts", `{"id":"3","row":{"owner":3}}`, 204, "")
		contains(t, deliver(east, west), `"failed":{}`)
		west.rowsWait("1", "3")
		west.want("GET /lockstep/blocks", "", 200, "with id = 3")
		west.exec("INSERT INTO parents VALUES (3)")
		west.rowsWait()
		r.have("SELECT id, owner FROM cards ORDER BY id", "1 3; 2 1; 3 3")
		r.agree()
	})
}

func TestTwoRegionsNeverHandOutOneID(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		const table, text = "CREATE TABLE cards (id SERIAL, balance int)", cardFile + "ids: sidecar\n"
		r := startRegions(t, text, newDatabase(t, create, table, "INSERT INTO cards (balance) VALUES (1), (2)"), newDatabase(t, create, table))
		contains(t, r.east().findings(cardFile), `obstacle: the database generates "id"`)
		r.west().want("POST /ids", "", 409, "POST /adoption")
		r.adopt()
		r.east().exec("INSERT INTO cards (balance) VALUES (0)")
		r.east().want("POST /accounts", `{"id":"3"}`, 409, "inserted without the sidecar")
		r.east().exec("DELETE FROM cards WHERE id = 3")
		r.loseAnswers.Store(true)
		r.west().want("POST /ids", "", 503, "not known")
		r.loseAnswers.Store(false)
		var all sync.WaitGroup
		var seen sync.Map
		for _, s := range slices.Repeat(r.both(), 2) {
			all.Go(func() {
				for range 120 {
					w := s.send("POST /ids", "")
					if _, isRepeat := seen.LoadOrStore(w.Body.String(), true); w.Code != 503 && (isRepeat || w.Code != 200) {
						t.Errorf("%d %s", w.Code, w.Body)
					}
				}
			})
		}
		all.Wait()
		r.deploy(text)
		opening := r.west().want("POST /ids", "", 200, `{"id":"803"}`)
		for range 2 {
			r.west().want("POST /accounts", opening, 204, "")
		}
		deliver(r.west(), r.east())
		r.have("SELECT id FROM cards ORDER BY id", "1; 2; 803")
		r.agree()
	})
}

func TestTheGuardRejectsOnlyChangesToListedColumns(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		var address string
		text := cardFileWith("name: {type: text}", "doc: {type: json}") + "ids: sidecar\n"
		s, err := openSite(t, func(t *testing.T) (_, schema string) {
			address, schema = create(t)
			return address, schema
		}, text, "CREATE TABLE cards (id int PRIMARY KEY, balance int, name varchar(9), doc DOCUMENT, note text)")
		must(t, err)
		orm := newDatabase(t, func(*testing.T) (string, string) { return address, s.schema })
		s.guard(false)
		s.want("POST /accounts", `{"id":"1","row":{"balance":110,"name":"ann","doc":{"a":1}}}`, 204, "")
		s.want(callRoute("g", "credit", "apply"), `{"account":"1","amount":60}`, 200, "")
		for _, statement := range []string{"UPDATE cards SET balance = 110, note = 'x'", "UPDATE cards SET balance = NULL", "UPDATE cards SET name = 'ANN'", "UPDATE cards SET doc = '{}'", "UPDATE cards SET id = 2", "DELETE FROM cards", "INSERT INTO cards (id) VALUES (2)"} {
			contains(t, orm.try(statement), "Lockstep guard")
		}
		orm.exec(`UPDATE cards SET balance = 170, name = 'ann', doc = '{"a": 1}', note = 'x'`)
		s.hasNoDrift()
		contains(t, s.findings(strings.Replace(text, "ids: sidecar", "", 1)), "table guard again")
		s.guard(true)
		orm.exec("DELETE FROM cards", "DROP TABLE lockstep_listing")
		_, err = GuardStatements(t.Context(), s.config, s.db, s.dialect, false)
		contains(t, err, "upgrade every sidecar")
	})
}

func TestAnotherSitesPageCannotOpenAnAccount(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	contains(t, s.send("POST /accounts", `{"id":"eve","row":{"points":9}}`, "Origin", "https://other.example", "Content-Type", "text/plain").Code, "403")
	s.want("GET /accounts/eve", "", 404, "")
	s.want("POST /accounts", `{"id":7}`, 400, "id: 7 must be a string")
}

func TestATimeThatIsListedAsTextTakesAnyZone(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		s, err := openSite(t, create, cardFileWith("at: {type: text}"), "CREATE TABLE cards (id int PRIMARY KEY, balance int, at MOMENT NULL)")
		must(t, err)
		s.want("POST /accounts", `{"id":"1","row":{"at":"2030-01-02T03:04:05+00:00"}}`, 204, "")
		s.hasNoDrift()
	})
}
