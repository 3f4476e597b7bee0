package sidecar

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
)

// rowsWait retries the waiting rows, and checks which remain. They must be no drift, and leave every account usable.
func (s *site) rowsWait(want ...string) (causes string) {
	s.t.Helper()
	must(s.t, s.accounts.RetryRows(s.t.Context()))
	var answer struct{ Waiting []barrier.Block }
	must(s.t, json.Unmarshal([]byte(s.want("GET /lockstep/blocks", "", 200, "")), &answer))
	var got []string
	for _, row := range answer.Waiting {
		got = append(got, row.Account)
		causes += row.Cause + "\n"
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("these rows wait: %+v, want %q", answer.Waiting, want)
	}
	s.hasNoDrift()
	s.want("GET /lockstep/unusable", "", 200, `"accounts":null`)
	return causes
}

func TestCollidingOpeningsLeaveBothAccountsUsable(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		table := "CREATE TABLE cards (id int PRIMARY KEY, balance int, mail varchar(20) UNIQUE)"
		east := newDatabase(t, create)
		if east.dialect.Dialect == barrier.PostgreSQL {
			table = strings.Replace(table, "UNIQUE", "UNIQUE DEFERRABLE INITIALLY DEFERRED", 1)
		}
		east.exec(table)
		r := startRegions(t, cardFileWith("mail: {type: text}"), east, newDatabase(t, create, table))
		r.east().want("POST /accounts", `{"id":"1","row":{"balance":100,"mail":"ann@example.com"}}`, 204, "")
		r.west().want("POST /accounts", `{"id":"2","row":{"balance":50,"mail":"ann@example.com"}}`, 204, "")
		r.west().want("POST /accounts", `{"id":"3","row":{"mail":"eve@example.com"}}`, 204, "")
		contains(t, deliver(r.east(), r.west()), `"failed":{}`)
		contains(t, deliver(r.west(), r.east()), `"failed":{}`)
		contains(t, r.west().rowsWait("1"), `account "2" in the unique index on mail; close one`)
		if cause := r.east().rowsWait("2"); strings.Contains(cause, "ann@") {
			t.Errorf("the cause has a personal value: %s", cause)
		}
		r.east().want("POST /accounts", `{"id":"2","row":{"balance":50,"mail":"ann@example.com"}}`, 204, "")
		r.east().want("POST /accounts", `{"id":"4","row":{"mail":"ann@example.com"}}`, 409, "")

		r.commit("debit", "1", 30)
		r.step("debit", "2", 51).isRefused(r.east(), "below_min")
		r.commit("debit", "2", 50)
		r.east().want("GET /accounts/2", "", 200, `"balance":0`)
		r.east().want("POST /accounts/2/close", "", 204, "")
		r.east().rowsWait()
		r.west().rowsWait("1")
		r.west().exec("DELETE FROM cards WHERE id = 2")
		r.west().rowsWait()
		r.have("SELECT id, balance FROM cards ORDER BY id", "1 70; 3 0")
		r.agree()

		r.east().exec("DELETE FROM cards WHERE id = 1") // Its listing has ended, so this is damage again.
		contains(t, r.step("debit", "1", 1).send(r.east(), "try").Code, "500")
	})
}

func TestARowWaitsWhoseUniqueValueThisRegionsTypeLacks(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		withLabels := func(labels string) database {
			d := newDatabase(t, create)
			kind := "enum(" + labels + ")"
			switch d.dialect.Dialect {
			case barrier.PostgreSQL:
				d.exec("CREATE TYPE kind AS " + kind)
				kind = "kind"
			case barrier.SQLite:
				kind = "text CHECK (kind IN (" + labels + "))"
			default:
			}
			d.exec("CREATE TABLE cards (id int PRIMARY KEY, balance int, kind " + kind + " UNIQUE)")
			return d
		}
		r := startRegions(t, cardFileWith("kind: {type: text}"), withLabels("'gold', 'blue'"), withLabels("'gold'"))
		r.east().want("POST /accounts", `{"id":"1","row":{"balance":100,"kind":"blue"}}`, 204, "")
		contains(t, deliver(r.east(), r.west()), `"failed":{}`)
		r.west().rowsWait("1")
	})
}

func TestAReleasedValueMayArriveAfterItsNextOwner(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		text := cardFileWith("mail: {type: text, nullable: true, personal: true}")
		r := adoptedRegions(t, create, text, "INSERT INTO cards VALUES (1, 0, 'a')", "CREATE TABLE cards (id int PRIMARY KEY, balance int, mail varchar(9) UNIQUE)")
		closing := r.step(closeBranch, "1", 0).succeeds(r.east(), "try", "confirm")
		r.east().want("POST /accounts", `{"id":"2","row":{"mail":"a"}}`, 204, "")
		deliver(r.east(), r.west())
		r.commit("credit", "2", 5)
		r.west().rowsWait("2")
		closing.succeeds(r.west(), "apply")
		r.west().rowsWait()
		r.have("SELECT * FROM cards ORDER BY id", "1 0 NULL; 2 5 a")
	})
}

func TestAPostingThatACheckRejectsIsKeptInItsRecord(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		const table = "CREATE TABLE cards (id int PRIMARY KEY, balance int, name varchar(9) DEFAULT '', tier varchar(9) DEFAULT ''%s)"
		text := cardFileWith("name: {type: text, editable: true}", "tier: {type: text, editable: true}") + "allow_constraints: [lucky]\n"
		west := newDatabase(t, create, fmt.Sprintf(table, ", CONSTRAINT lucky CHECK (balance <> 13), CONSTRAINT named CHECK (name <> 'x')"))
		r := startRegions(t, text, newDatabase(t, create, fmt.Sprintf(table, ""), cardRows), west)
		r.adopt()
		r.commit("debit", "1", 87)
		r.east().want("PATCH /accounts/2", `{"row":{"name":"x","tier":"gold"}}`, 204, "")
		r.commit("debit", "2", 1)
		contains(t, r.west().rowsWait("1", "2"), "lucky", "named")
		west.has("SELECT * FROM cards ORDER BY id", "1 100  ; 2 99  gold")
		r.step("debit", "1", 14).isRefused(r.west(), "below_min")

		r.commit("debit", "1", 1)
		edit, err := r.plan(editBranch, "2", `{"account":"2","lockstep_replace":{"name":{"from":"x","to":"y"}}}`)
		must(t, err)
		edit.succeeds(r.west(), "try", "confirm").succeeds(r.east(), "apply") // As after a failover.
		r.west().rowsWait()
		r.have("SELECT * FROM cards ORDER BY id", "1 12  ; 2 99 y gold")
		west.has("SELECT count(*) FROM lockstep_replaced", "0")
	})
}

const ownedCards = "CREATE TABLE cards (id int PRIMARY KEY, balance int, owner int, FOREIGN KEY (owner) REFERENCES parents (id) ON DELETE CASCADE)"

// ownedRegions have history rows that refer to their account, which refers to a parent.
func ownedRegions(t *testing.T, create testdb.Create) (r *regions, text string, schema []string) {
	text = cardFileWith("owner: {type: number}") + "  note: {append: {log: {n: payload.amount}}}\nhistory: {log: {n: integer}}\n"
	schema = append(slices.Clone(parentRows), ownedCards, `CREATE TABLE log (gid varchar(128) NOT NULL, branch_id varchar(128) NOT NULL, account int, n bigint,
		PRIMARY KEY (gid, branch_id), FOREIGN KEY (account) REFERENCES cards (id) ON DELETE CASCADE)`)
	return adoptedRegions(t, create, text, "INSERT INTO cards VALUES (1, 0, 1), (2, 0, 2)", schema...), text, schema
}

func TestHistoryRowsWaitForTheirAccountsRow(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r, _, _ := ownedRegions(t, create)
		r.east().exec("INSERT INTO parents VALUES (3)")
		r.east().want("POST /accounts", `{"id":"3","row":{"owner":3}}`, 204, "")
		deliver(r.east(), r.west())
		r.commit("note", "3", 7)
		r.commit("note", "1", 8)
		r.west().rowsWait("3")
		r.west().has("SELECT n FROM log", "8")
		r.west().exec("INSERT INTO parents VALUES (3)")
		r.west().rowsWait()
		r.have("SELECT account, n FROM log ORDER BY n", "3 7; 1 8")
	})
}

func TestAClosedAccountsRowStaysDeleted(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r, text, schema := ownedRegions(t, create)
		east, west := r.east(), r.west()
		late := r.step("note", "1", 7).succeeds(east, "try", "confirm")
		var closings []step
		for _, id := range []string{"1", "2"} {
			closings = append(closings, r.step(closeBranch, id, 0).succeeds(east, "try", "confirm").succeeds(west, "apply"))
		}
		for _, s := range r.both() {
			s.guard(false)
			s.exec("DELETE FROM parents WHERE id = 1")
			s.rowsWait()
			s.repair("1")
		}
		late.succeeds(west, "apply")
		r.step("credit", "1", 1).isRefused(east, barrier.CauseAccountClosed)
		east.want("POST /accounts", `{"id":"1","row":{"owner":2}}`, 409, "closed")
		r.have("SELECT id FROM cards", "2")
		r.agree()

		r.start(1, newDatabase(t, create, schema...), text) // It has the deleted row's parent.
		contains(t, deliver(east, r.west()), `"failed":{}`)
		for _, closing := range closings {
			closing.succeeds(r.west(), "apply")
		}
		r.west().rowsWait()
		r.have("SELECT id FROM cards", "2")
	})
}

func TestARowThatIsDeletedWhileItsErasureWaitsStaysDeleted(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		const table = "CREATE TABLE cards (id int PRIMARY KEY, balance int, mail varchar(9) NOT NULL"
		west := newDatabase(t, create, table+" UNIQUE)")
		r := startRegions(t, cardFileWith("mail: {type: text, personal: true}"), newDatabase(t, create, table+")", "INSERT INTO cards VALUES (1, 0, 'a'), (2, 0, '')"), west)
		r.adopt()
		r.east().want("POST /accounts/1/close", "", 204, "")
		r.west().rowsWait("1")
		west.exec("DELETE FROM cards WHERE id = 1")
		r.east().want("POST /accounts/2/close", "", 204, "")
		west.exec("DELETE FROM cards WHERE id = 2")
		r.west().rowsWait()
		west.has("SELECT count(*) FROM cards", "0")
	})
}

func TestTheGuardPassesOnlyAClosedAccountsDeletion(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		type keyed struct{ columns, id, closed, open string }
		address, schema := create(t)
		connect := func(*testing.T) (string, string) { return address, schema }
		d, orm := newDatabase(t, connect), newDatabase(t, connect)
		keys := []keyed{
			{"a int", "a", "-1", "1"},
			{"a varchar(20)", "a", `it's \ é,%`, `"closed":true`},
			{"a GUID", "a", firstUUID, secondUUID},
			{"a varchar(9), b int, c date", "a, b, c", "x%2C5%25,7,2030-01-31", "x,7,2030-01-31"},
		}
		if d.dialect.Dialect == barrier.MySQL {
			keys = append(keys, keyed{"a binary(16)", "a", firstUUID, secondUUID})
		}
		for i, k := range keys {
			name := fmt.Sprint("it's", i)
			d.exec("CREATE TABLE «" + name + "» (" + k.columns + ", balance int, doc DOCUMENT, PRIMARY KEY (" + k.id + "))")
			text := fmt.Sprintf("table: %q\nid: [%s]\naccount_field: account\ncolumns: {balance: {min: 0}, doc: {type: json}}\nbranches: {credit: {confirm: {balance: payload.amount}}}\n", name, k.id)
			s, err := d.start(text, Options{})
			must(t, err)
			s.guard(false)
			r := &regions{t: t}
			r.sites[0].Store(s)
			r.gids.Store(int64(i))
			s.want("POST /accounts", fmt.Sprintf(`{"id":%q,"row":{"doc":{"closed":true}}}`, k.closed), 204, "")
			contains(t, orm.try("DELETE FROM «"+name+"»"), "close the account")
			r.step(closeBranch, k.closed, 0).succeeds(s, "try", "confirm")
			orm.exec("DELETE FROM «" + name + "»")
			s.want("POST /accounts", fmt.Sprintf(`{"id":%q,"row":{}}`, k.open), 204, "")
			contains(t, orm.try("DELETE FROM «"+name+"»"), "close the account")
			if found := d.findings(text); strings.Contains(found, "guard") {
				t.Errorf("a new guard is outdated: %s", found)
			}
		}
	})
}
