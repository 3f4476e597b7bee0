package sidecar

import (
	"cmp"
	"database/sql"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func TestTheCheckNamesEachObstacleAndItsRemedy(t *testing.T) {
	const log = "gid varchar(128) NOT NULL, branch_id varchar(128) NOT NULL, account varchar(128), n bigint, "
	const keyed = "PRIMARY KEY (gid, branch_id)"
	text := cardFileWith("held: {min: 0}", "name: {type: text, editable: true}") + "ids: application\nhistory: {log: {n: integer}}\n"
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		d := newDatabase(t, create, parentRows...)
		for _, c := range []struct{ cards, log, want string }{
			{", CHECK (balance + held >= -5 AND 0 <= held)", keyed, ""},
			{"", "id SERIAL, UNIQUE (branch_id, gid)", `^warning: each region computes its own \["id"\].*$`},
			{", CONSTRAINT cap CHECK (balance <= 150)", keyed, `^error: the constraint "cap".* the bound max: 150`},
			{", CHECK (balance > 0)", keyed, "^error: .* the bound min: 1"},
			{", CHECK (held <= balance)", keyed, `^error: .*"held" the bound max: balance`},
			{", CHECK (balance * 2 >= 3)", keyed, "^error: .*allow_constraints"},
			{", CHECK (balance >= 0 AND NOT balance > 9)", keyed, "^error: .*could reject a confirm"},
			{", CHECK (balance NOT BETWEEN 0 AND 9)", keyed, "^error: .*could reject a confirm"},
			{", CHECK (name = 'a' OR held = 0)", keyed, `^error: .*changes "name"`},
			{", CHECK (name IS NULL OR held IS NOT NULL)", keyed, `^error: .*changes "name"`},
			{", CHECK (name IS NULL OR balance <= 0)", keyed, "^error: .*drop it, or list all"},
			{", short varchar(9) GENERATED ALWAYS AS (substr(name, 1, 2)) STORED, UNIQUE (short)", keyed, `^error: the unique index .*changes "name"`},
			{", UNIQUE (name)", keyed, `^error: the unique index .*changes "name"`},
			{", FOREIGN KEY (balance) REFERENCES parents (id)", keyed, "^error: the foreign key"},
			{", owner int NOT NULL", keyed, `^obstacle: column "owner" .*give it a default`},
			{"", keyed + ", UNIQUE (account)", "^error: the unique index .* history table"},
			{"", "at int NOT NULL, " + keyed, `^error: column "at" of the history table`},
			{"", "at int", "^obstacle: .*no unique index on"},
		} {
			d.exec("CREATE TABLE cards (id int PRIMARY KEY, balance int, held int, name varchar(9)"+c.cards+")", d.dialect.Create("CREATE TABLE log ("+log+c.log+")"))
			if found := d.findings(text); !regexp.MustCompile(cmp.Or(c.want, "^$")).MatchString(found) {
				t.Errorf("%+v:\n%s", c, found)
			}
			d.exec("DROP TABLE cards", "DROP TABLE log")
		}
	})
}

func TestAHistoryRowIsRefusedAtItsTryOrWritten(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		text := cardFile + "  note: {append: {log: {n: payload.amount}}}\nhistory: {log: {n: integer}}\n"
		r := adoptedRegions(t, create, text, cardRows, cardTable, "CREATE TABLE log (gid varchar(4) NOT NULL, branch_id varchar(128) NOT NULL, account varchar(128), n bigint CHECK (n < 50), PRIMARY KEY (gid, branch_id))")
		east := r.east()
		r.step("note", "1", 50).isRefused(east, "rejected_value")
		if long := r.step("note", "1", 1); east.dialect.Dialect != barrier.SQLite {
			contains(t, east.findings(text), `obstacle: column "gid"`)
			long.gid = "too-long"
			long.isRefused(east, "rejected_value")
		}
		again := r.step("note", "1", 10)
		east.exec("INSERT INTO log VALUES ('"+again.gid+"', '1', '1', 10)", "CREATE UNIQUE INDEX one_each ON log (account)")
		again.succeeds(east, "try", "confirm")
		contains(t, r.step("note", "1", 40).succeeds(east, "try").send(east, "confirm").Code, "500")
		east.has("SELECT n FROM log", "10")
	})
}

const boundedFile = `table: cards
id: id
account_field: account
columns: {balance: {min: 0, max: 150}, promised: {min: 0, max: balance}, held: {min: 0, stored: false}}
branches:
  debit: {try: {balance: -payload.amount, held: payload.amount}, confirm: {held: -payload.amount}}
  credit: {confirm: {balance: payload.amount}}
  promise: {confirm: {promised: payload.amount}}
  release: {try: {promised: -payload.amount}}
`

func TestNoOrderOfEndsBreaksABoundOrAConstraint(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := adoptedRegions(t, create, boundedFile, cardRows, "CREATE TABLE cards (id int PRIMARY KEY, balance int UNSIGNED, promised int DEFAULT 0, CHECK (balance <= 150), CHECK (promised >= 0), CHECK (promised <= balance))")
		east, west, random := r.east(), r.west(), rand.New(rand.NewPCG(1, 2))
		open := []step{r.step("promise", "1", 70).succeeds(east, "try"), r.step("debit", "1", 30).succeeds(east, "try"), r.step("credit", "1", 50).succeeds(east, "try")}
		for _, name := range []string{"promise", "debit", "credit"} {
			r.step(name, "1", 1).isRefused(east, "above_max")
		}
		east.want("GET /balances", "", 200, `"1":70,"1:held":30`)
		var committed []step
		for round := 0; round < 200 || len(open) > 0; round++ {
			if i := random.IntN(len(open) + 3); i < len(open) && random.IntN(3) == 0 {
				open[i].succeeds(east, "cancel")
				open = slices.Delete(open, i, i+1)
			} else if i < len(open) {
				committed = append(committed, open[i].succeeds(east, "confirm"))
				open = slices.Delete(open, i, i+1)
			} else if b := r.step([]string{"debit", "credit", "promise", "release"}[random.IntN(4)], "1", 1+random.IntN(60)); round < 200 && b.send(east, "try").Code == 200 {
				open = append(open, b)
			}
			s, _, err := east.accounts.Read(t.Context(), "1")
			if n := s.Columns; err != nil || n["promised"] < 0 || n["promised"] > n["balance"] || n["balance"] > 150 {
				t.Fatalf("round %d: %v, %v", round, n, err)
			}
		}
		slices.SortFunc(committed, func(a, b step) int { return strings.Compare(b.name, a.name) })
		beyond := 0
		for _, b := range committed {
			b.succeeds(west, "apply")
			west.hasNoDrift()
			found, err := west.invariants(t.Context(), nil)
			must(t, err)
			beyond += len(found.Violations)
		}
		if beyond < 10 {
			t.Errorf("the replica was beyond a bound after only %d of %d postings", beyond, len(committed))
		}
		west.has("SELECT * FROM cards ORDER BY id", east.query("SELECT * FROM cards ORDER BY id"))
		r.agree()
	})
}

func TestEditsReachAReplicaInAnyOrder(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		text := cardFileWith("level: {type: number, replaceable: true}") + "  raise: {replace: {level: {from: payload.amount - 1, to: payload.amount}}}\n"
		r := adoptedRegions(t, create, text, cardRows, "CREATE TABLE cards (id int PRIMARY KEY, balance int, level smallint NOT NULL DEFAULT 0)")
		var steps []step
		for level := 1; level <= 3; level++ {
			b := r.step("raise", "1", level).succeeds(r.east(), "try")
			r.step("raise", "1", level).isRefused(r.east(), "locked")
			steps = append(steps, b.succeeds(r.east(), "confirm"))
		}
		for _, i := range []int{2, 0, 1} {
			steps[i].succeeds(r.west(), "apply")
			r.west().hasNoDrift()
		}
		r.have("SELECT level FROM cards ORDER BY id", "3; 0")
	})
}

func TestAConstraintThatIsAddedLaterStopsNoConfirm(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		text := cardFileWith("note: {type: text, replaceable: true}") + "  mark: {confirm: {balance: payload.amount}, replace: {note: {from: \"'a'\", to: \"'b'\"}}}\n"
		r := adoptedRegions(t, create, text, "INSERT INTO cards VALUES (1, 100, 'a'), (2, 100, 'b')", cardTable)
		east := r.east()
		hold := r.step("mark", "1", 5).succeeds(east, "try")
		if east.dialect.Dialect == barrier.SQLite { // It can end the whole transaction, after which each statement would commit alone.
			east.exec("CREATE TRIGGER undo BEFORE UPDATE OF note ON cards BEGIN SELECT RAISE(ROLLBACK, 'undone'); END")
			contains(t, hold.send(east, "confirm").Code, "500")
			east.has("SELECT balance FROM cards WHERE id = 1", "100")
			east.exec("DROP TRIGGER undo")
		}
		east.exec("CREATE UNIQUE INDEX one_each ON cards (note)")
		hold.succeeds(east, "confirm")
		east.want("GET /accounts/1", "", 200, `"note":"b"`)
		must(t, sqldb.InTx(t.Context(), east.db, func(tx *sql.Tx) error { // A recovery writes so.
			rejected, err := east.table.Write(t.Context(), tx, []change{{ID: "3", State: state{Texts: map[string]replicated.Value{"note": "a"}}}, {ID: "4"}})
			contains(t, rejected, "map[3:rejected_value")
			return err
		}))
		east.has("SELECT * FROM cards ORDER BY id", "1 105 a; 2 100 b; 4 0 ")
	})
}

func TestAnAccountIsNotClosedWithoutItsErasure(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		for _, check := range []string{"mail IS NOT NULL", "mail IS NOT NULL OR phone IS NOT NULL"} {
			r := adoptedRegions(t, create, cardFileWith("mail: {type: text, nullable: true, personal: true}"), "INSERT INTO cards VALUES (1, 0, 'a', NULL)",
				"CREATE TABLE cards (id int PRIMARY KEY, balance int, mail text, phone text, CHECK ("+check+"))")
			r.east().want("POST /accounts/1/close", "", 409, "personal column")
		}
	})
}
