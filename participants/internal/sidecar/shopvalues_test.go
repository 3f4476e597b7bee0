package sidecar

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
)

func TestANegativeTransferToItselfIsNoReservation(t *testing.T) {
	r := startShop(t, testdb.SQLite)
	r.restart(shopFile(t)+`  pay:
    rows:
      - {table: wallets, id: payload.from, try: {balance: -payload.n}}
      - {table: wallets, id: payload.to, confirm: {balance: payload.n}}
`, r.east().database, r.west().database)
	r.isInvalid("pay", `{"from":"ann","to":"ann","n":-1000}`, "past its bound")
	r.planned("pay", `{"from":"ann","to":"ann","n":101}`).isRefused("below_min")
	r.commits("pay", `{"from":"ann","to":"ann","n":100}`)
	r.have("SELECT sum(balance) FROM wallets", "100")
}

func TestAnInsertThatADatabaseWouldRejectIsInvalid(t *testing.T) {
	const file = `
name: own
tables:
  slots: {id: [room, starts], columns: {code: {type: text}, length: {type: raw}}, unique: [code]}
branches:
  book: {rows: [{table: slots, id: "[payload.room, payload.at]", insert: {code: payload.code, length: payload.length}}]}
`
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startEmpty(t, create, file, "CREATE TABLE slots (room NAME, starts WALLTIME, code text, length time, PRIMARY KEY (room, starts))")
		booking := func(room, at, code, length string) string {
			return fmt.Sprintf(`{"room":%q,"at":"2030-01-31T12:00:%sZ","code":%q,"length":%s}`, room, at, code, length)
		}
		r.isInvalid("book", booking("a ", "00", "c", "null"), "ends with a space")
		r.isInvalid("book", booking("a", "00.0000001", "c", "null"), "too many digits")
		r.isInvalid("book", booking("a", "00", strings.Repeat("c", maxUniqueBytes+1), "null"), "at most 2000 bytes")
		r.isInvalid("book", booking("a", "00", "c", `"never"`), "PostgreSQL")
		r.commits("book", booking("a", "00", "c", "null"))
		if r.east().dialect.Dialect == barrier.PostgreSQL {
			r.commits("book", booking("b", "00", "d", `"01:30:00"`))
		}
		r.areEqual("slots")
	})
}

func TestValuesOfEachTypeCanBeExchanged(t *testing.T) {
	const file = `
name: own
tables:
  seats:
    id: id
    columns: {at: {type: timestamp, replaceable: true}, mail: {type: text, replaceable: true}, token: {type: uuid, replaceable: true}}
    unique: [at, mail, token]
branches:
  add: {rows: [{table: seats, id: payload.id, insert: {at: payload.at, mail: payload.mail, token: payload.token}}]}
  set: {rows: [{table: seats, id: payload.id, set: {at: payload.at, mail: payload.mail, token: payload.token}}]}
`
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startEmpty(t, create, file, "CREATE TABLE seats (id bigint PRIMARY KEY, at WALLTIME NOT NULL UNIQUE, mail NAME NOT NULL UNIQUE, token GUID NOT NULL UNIQUE, CHECK (mail LIKE '%@%'))")
		give := func(branch string, id, n int) {
			r.commits(branch, fmt.Sprintf(`{"id":%d,"at":"2030-01-0%dT00:00:00Z","mail":"%[2]d@x","token":"10c857e9-0000-4000-8000-00000000000%[2]d"}`, id, n))
		}
		give("add", 1, 1)
		give("add", 2, 2)
		r.isLagging = true
		give("set", 1, 3)
		give("set", 2, 1)
		give("set", 1, 2)
		slices.Reverse(r.backlog)
		r.arrive(r.backlog...)
		r.areEqual("seats")
	})
}

func TestAChildWaitsForItsOwnParentUnderAnyCollation(t *testing.T) {
	const file = `
name: own
tables:
  users: {id: id, unique: [{columns: id, ignore_case: true}]}
  notes: {id: id, columns: {owner: {type: text}}, references: {owner: users}}
branches:
  add: {rows: [{table: users, id: payload.id, insert: {}}]}
  remove: {rows: [{table: users, id: payload.id, delete: true}]}
  note: {rows: [{table: notes, id: "1", insert: {owner: payload.id}}]}
`
	r := startEmpty(t, testdb.SQLite, file, "CREATE TABLE users (id text COLLATE NOCASE PRIMARY KEY)", "CREATE TABLE notes (id bigint PRIMARY KEY, owner text COLLATE NOCASE REFERENCES users (id))")
	r.commits("add", `{"id":"Ann"}`)
	r.isLagging = true
	r.commits("remove", `{"id":"Ann"}`)
	r.commits("add", `{"id":"ann"}`)
	r.commits("note", `{"id":"ann"}`)
	slices.Reverse(r.backlog)
	r.arrive(r.backlog...)
	r.have("SELECT users.id FROM users JOIN notes ON owner = users.id", "ann")
	r.have("SELECT count(*) FROM lockstep_waiting", "0")
}

func TestAdoptedRowsMayReferToEachOtherUnderDeferredKeys(t *testing.T) {
	const file = `
name: own
tables:
  teams: {id: id}
  people: {id: id, columns: {team: {type: text}, mate: {type: number}}, references: {team: teams, mate: people}}
branches:
  leave: {rows: [{table: people, each: payload.ids, id: item, delete: true}]}
`
	schema := []string{"CREATE TABLE teams (id text PRIMARY KEY)", `CREATE TABLE people (id bigint PRIMARY KEY,
		team text NOT NULL REFERENCES teams (id) DEFERRABLE INITIALLY DEFERRED, mate bigint REFERENCES people (id) DEFERRABLE INITIALLY DEFERRED)`}
	rows := []string{"INSERT INTO teams VALUES ('t')", "INSERT INTO people VALUES (1, 't', 2), (2, 't', 1)"}
	r := startRows(t, file, databaseWith(t, testdb.SQLite, slices.Concat(schema, rows)...), databaseWith(t, testdb.SQLite, schema...))
	r.east().want("POST /adoption", "", 200, `"complete":true`)
	r.arrive()
	r.have("SELECT id, mate FROM people ORDER BY id", "1 2; 2 1")
	r.commits("leave", `{"ids":[1,2]}`)
	r.have("SELECT count(*) FROM people", "0")
}

const cardsFile = `
name: own
tables:
  cards: {id: id, columns: {place: {type: TYPE, replaceable: true}}, unique: [place]}
branches:
  add: {rows: [{table: cards, id: payload.id, insert: {place: payload.place}}]}
  move: {rows: [{table: cards, id: payload.id, set: {place: payload.place}}]}
`

func TestACircleOfValuesIsExchangedInAReplica(t *testing.T) {
	for name, c := range map[string]struct {
		rows                int
		kind, column, place string
	}{
		"longer than a page": {101, "number", "bigint", "%d"},
		"with a prefix":      {2, "text", "text CHECK (place LIKE 'SKU-%')", `"SKU-%06d"`},
	} {
		t.Run(name, func(t *testing.T) {
			r := startEmpty(t, testdb.SQLite, strings.Replace(cardsFile, "TYPE", c.kind, 1), "CREATE TABLE cards (id bigint PRIMARY KEY, place "+c.column+" NOT NULL UNIQUE)")
			do := func(name string, id, place int) {
				r.commits(name, fmt.Sprintf(`{"id":%d,"place":`+c.place+`}`, id, place))
			}
			for id := 1; id <= c.rows; id++ {
				do("add", id, id)
			}
			r.isLagging = true
			for id := 1; id <= c.rows; id++ {
				do("move", id, id-1)
			}
			do("move", 1, c.rows)
			slices.Reverse(r.backlog)
			r.arrive(r.backlog...)
			r.have("SELECT count(*) FROM lockstep_waiting", "0")
			r.areEqual("cards")
		})
	}
}

func TestTheCheckNamesARangeThatAdmitsNoPlaceholder(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		d := databaseWith(t, create, "CREATE TABLE cards (id bigint PRIMARY KEY, place bigint NOT NULL UNIQUE CHECK (place BETWEEN 0 AND 1000))")
		if found := findingsFor(d, strings.Replace(cardsFile, "TYPE", "number", 1), Obstacle); !strings.Contains(found, "could wait for ever") {
			t.Fatalf("the check has found %q", found)
		}
	})
}

func TestADeletedRowGivesUpAValueThatCannotBeEmpty(t *testing.T) {
	const file = `
name: own
tables:
  users: {id: id, columns: {email: {type: text, replaceable: true}}, unique: [{columns: email, ignore_case: true}]}
  notes: {id: id, columns: {owner: {type: number, replaceable: true}}, references: {owner: users}}
branches:
  add: {rows: [{table: users, id: payload.id, insert: {email: payload.email}}]}
  mail: {rows: [{table: users, id: payload.id, set: {email: payload.email}}]}
  remove: {rows: [{table: users, id: payload.id, delete: true}]}
  note: {rows: [{table: notes, id: "1", insert: {owner: payload.id}}]}
  move: {rows: [{table: notes, id: "1", set: {owner: payload.id}}]}
`
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startEmpty(t, create, file, "CREATE TABLE users (id bigint PRIMARY KEY, email varchar(80) NOT NULL UNIQUE CHECK (email LIKE '%@%'))",
			"CREATE TABLE notes (id bigint PRIMARY KEY, owner bigint NOT NULL, FOREIGN KEY (owner) REFERENCES users (id))")
		r.commits("add", `{"id":1,"email":"annabelle@x"}`)
		r.commits("note", `{"id":1}`)
		r.isLagging = true
		r.commits("mail", `{"id":1,"email":"retired@x"}`)
		r.commits("add", `{"id":2,"email":"annabelle@x"}`)
		r.commits("move", `{"id":2}`)
		lagging := r.backlog
		r.backlog = nil
		r.commits("remove", `{"id":1}`)
		r.arrive(r.backlog...)
		r.west().has("SELECT count(*) FROM users WHERE email LIKE '%anna%' OR email LIKE '%belle%'", "0")
		slices.Reverse(lagging)
		r.arrive(lagging...)
		r.areEqual("users", "notes")
	})
}

const notesFile = `
name: own
tables:
  notes: {id: id, columns: {body: {type: text}, likes: {}, extra: {type: json}, made: {type: timestamp}}}
branches:
  add: {rows: [{table: notes, id: payload.id, insert: {body: payload.body, likes: payload.likes, extra: payload.extra, made: now}}]}
`

const notesSchema = "CREATE TABLE notes (id bigint PRIMARY KEY, body text NOT NULL, likes bigint NOT NULL, extra text, made timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP)"

func TestAnInsertChangesNoValueSilently(t *testing.T) {
	r := startEmpty(t, testdb.SQLite, notesFile, notesSchema)
	r.isInvalid("add", `{"id":1,"body":null,"likes":1,"extra":{}}`, "row.body: it is null")
	r.isInvalid("add", `{"id":1,"body":"a","likes":null,"extra":{}}`, "row.likes: it is null")
	r.isInvalid("add", `{"id":1,"body":"a","likes":1,"extra":{"n":18446744073709551615}}`, "beyond 64 bits")
	r.commits("add", `{"id":1,"body":"a","likes":1,"extra":[9007199254740993,0.1,1e30]}`)
	r.have("SELECT extra FROM notes", `[9007199254740993,0.1,1e+30]`)
}

func TestTheCheckFindsWhatCouldNeverBeInsertedOrAdopted(t *testing.T) {
	d := databaseWith(t, testdb.SQLite, notesSchema)
	if found := findingsFor(d, notesFile, Obstacle); found != "" {
		t.Fatal(found)
	}
	if found := findingsFor(d, strings.Replace(notesFile, ", made: now", "", 1), Obstacle); !strings.Contains(found, `must give "made"`) {
		t.Errorf("an insert that leaves out a time: %q", found)
	}
	d.exec("INSERT INTO notes (id, body, likes) VALUES (1, '" + strings.Repeat("x", 70_000) + "', 0)")
	if found := findingsFor(d, notesFile, Obstacle); !strings.Contains(found, "shorten its values") {
		t.Errorf("a row that fits into no transaction: %q", found)
	}
}

func TestARefusalNamesItsRow(t *testing.T) {
	r := startShop(t, testdb.SQLite)
	if _, reason := r.planned("checkout", checkout("o1", 11, "1h")).try(); !strings.Contains(reason, "of stock)") || !strings.Contains(reason, "pen") {
		t.Fatal(reason)
	}
}
