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
