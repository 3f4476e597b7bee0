//go:build servers

package sidecar

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

func init() {
	sqlconn.EnablePipelining() // as in lockstep-participants
	sqlconn.EnableStrictMode()
	databases["PostgreSQL"] = testdb.OnServer("LOCKSTEP_TEST_POSTGRES_URL")
	databases["MySQL"] = testdb.OnServer("LOCKSTEP_TEST_MYSQL_URL")
}

func TestPostgreSQLReadsIdsAndColumnsOfEveryType(t *testing.T) {
	const uuid = "123e4567-e89b-12d3-a456-426614174000"
	for columns, id := range map[string]string{"id uuid PRIMARY KEY, name text": uuid, "id smallint PRIMARY KEY, name varchar(5)": "7", "id text PRIMARY KEY, name char(3)": "ann"} {
		s, err := openSite(t, databases["PostgreSQL"], existingFile, "CREATE TABLE members (points integer, "+columns+")")
		must(t, err)
		s.want("POST /accounts", `{"id":"`+id+`","row":{"name":"Ann"}}`, 204, "")
		for _, op := range []string{"try", "apply"} {
			s.want(callRoute("g", "award", op), `{"member":"`+id+`","n":5}`, 200, "")
		}
		s.want("GET /accounts/"+id, "", 200, `{"name":"Ann","points":5}`)
	}
}

func TestAQueuedWriteThatFailsPostsNothing(t *testing.T) {
	s := newSite(t, databases["PostgreSQL"])
	s.call("g", "redeem", "try", redeeming(5), 200, "")
	_, err := s.db.ExecContext(t.Context(), `ALTER TABLE "table" ADD CONSTRAINT only_awards CHECK (points > 0)`)
	must(t, err)
	s.call("g", "redeem", "confirm", redeeming(5), 500, "only_awards")
	s.annHas(`"held":5,"points":95`)
}

func TestEachServersOwnTypesArrive(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		schema   []string
		row      string
		rejected []string
	}{
		"PostgreSQL": {[]string{"CREATE TYPE mood AS ENUM ('a', 'it''s')", "CREATE DOMAIN amount AS numeric(9,2) CHECK (VALUE >= -5)",
			"CREATE TABLE cards (id uuid PRIMARY KEY, balance amount, mood mood, at timestamptz, tags int[], host inet, token bytea, rate real, doc json, twice numeric GENERATED ALWAYS AS (balance * 2) STORED)"},
			`VALUES ('` + firstUUID + `', 1, 'a', '2030-01-01 10:00+05:30', '{1,2}', '192.0.2.1', '\x00ff', 0.1, '[]')`, []string{`"mood":"b"`, `"rate":1e50`, `"doc":"\u0000"`}},
		"MySQL": {[]string{"CREATE TABLE cards (id binary(16) PRIMARY KEY, balance decimal(9,2) unsigned, mood enum('a', 'it''s'), at timestamp NULL, flag bit(1), token blob, rate float, name varchar(9) CHARACTER SET latin1, opens time)"},
			"VALUES (UNHEX(REPLACE('" + firstUUID + "', '-', '')), 1, 'a', '2030-01-01 10:00', 1, x'00ff', 0.1, 'é', '09:00')", []string{`"mood":"b"`, `"at":"2300-01-01T00:00:00Z"`, `"name":"🙂"`, `"name":"0123456789"`}},
	} {
		t.Run(name, func(t *testing.T) {
			east, west := newDatabase(t, databases[name], append(c.schema, "INSERT INTO cards "+c.row)...), newDatabase(t, databases[name], c.schema...)
			draft, err := Draft(t.Context(), east.db, east.dialect, "cards", nil)
			must(t, err)
			r := startRegions(t, string(draft), east, west)
			r.west().guard(false)
			r.adopt()
			west.has("SELECT * FROM cards", east.query("SELECT * FROM cards"))
			for _, edit := range c.rejected {
				if w := r.east().send("PATCH /accounts/"+firstUUID, `{"row":{`+edit+`}}`); w.Code != 400 && w.Code != 409 {
					t.Errorf("%s: %d %s", edit, w.Code, w.Body)
				}
			}
			r.east().want("PATCH /accounts/"+firstUUID, `{"row":{"mood":"it's","rate":0.123456789,"at":"2031-01-01T00:00:00.9999999+02:00"}}`, 204, "")
			credit := r.step("credit", firstUUID, 50).succeeds(r.east(), "try", "confirm")
			r.commit("debit", firstUUID, 40)
			credit.succeeds(r.west(), "apply")
			r.have("SELECT balance, mood FROM cards", "11.00 it's")
			r.agree()
		})
	}
}

func TestARowThatPredatesAConstraintIsFound(t *testing.T) {
	newDatabase(t, databases["PostgreSQL"], cardTable, cardRows, "ALTER TABLE cards ADD CONSTRAINT late CHECK (note <> 'none') NOT VALID").refuses(cardFile, `NOT VALID constraint "late"`)
}

func TestWithoutItsListingARejectedOpeningIsNotTaken(t *testing.T) {
	address, schema := databases["PostgreSQL"](t)
	owner := newDatabase(t, func(*testing.T) (string, string) { return address, schema }, cardTable, "ALTER TABLE cards ADD CONSTRAINT small CHECK (balance < 100)")
	text := cardFile + "allow_constraints: [small]\n"
	_, err := owner.start(text, Options{})
	must(t, err)
	role, own := "limited_"+strings.ToLower(rand.Text()), owner.query("SELECT current_schema()")
	owner.exec("DROP TABLE lockstep_waiting", "CREATE ROLE "+role, "GRANT USAGE ON SCHEMA "+own+", "+schema+" TO "+role,
		"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA "+own+", "+schema+" TO "+role, "GRANT USAGE ON ALL SEQUENCES IN SCHEMA "+schema+" TO "+role)
	defer owner.exec("DROP OWNED BY "+role, "DROP ROLE "+role)
	limited := owner
	limited.db, _, err = sqldb.Open(t.Context(), address+"&role="+role)
	must(t, err)
	defer func() { must(t, limited.db.Close()) }()

	r := startRegions(t, text, newDatabase(t, testdb.SQLite, cardTable, "INSERT INTO cards (id, balance) VALUES (1, 100), (2, 99)"), limited)
	r.east().want("POST /adoption", "", 200, "")
	contains(t, deliver(r.east(), r.west()), `"failed":{"1":`, "small")
	r.commit("credit", "2", 1)
	must(t, r.west().accounts.RetryRows(t.Context()))
	r.west().want("GET /lockstep/check", "", 200, "differences")
	contains(t, r.west().mend("2", `"do":"row"`).Body, `"dtm_result"`, "small")
}
