//go:build servers

package sidecar

import (
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// server is a database together with its address.
type server struct {
	database
	address string
}

// onServer names its subtest after the database, so that make test-databases repeats it on the other supported versions.
func onServer(t *testing.T, name string, schema []string, test func(t *testing.T, owner server)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		address, barrierSchema := databases[name](t)
		test(t, server{newDatabase(t, func(*testing.T) (string, string) { return address, barrierSchema }, schema...), address})
	})
}

func (s server) at(address string) server {
	s.t.Helper()
	db, _, err := sqldb.Open(s.t.Context(), address)
	must(s.t, err)
	s.t.Cleanup(func() { must(s.t, db.Close()) })
	s.db, s.address = db, address
	return s
}

func (s server) with(option, value string) server {
	s.t.Helper()
	u, err := url.Parse(s.address)
	must(s.t, err)
	query := u.Query()
	query.Set(option, value)
	u.RawQuery = query.Encode()
	return s.at(u.String())
}

func (s server) addressOf(user, password string) string {
	u, err := url.Parse(s.address)
	must(s.t, err)
	u.User = url.UserPassword(user, password)
	return u.String()
}

// newUser has the four data privileges on the tables that exist, and none on the sequences of the team's tables.
func (s server) newUser() (user server, name string) {
	s.t.Helper()
	name = "u" + strings.ToLower(rand.Text())[:12]
	drop := []string{"DROP OWNED BY " + name, "DROP ROLE " + name}
	if s.dialect.Dialect == barrier.MySQL {
		drop = []string{"DROP USER IF EXISTS " + name}
		s.exec("CREATE USER "+name+" IDENTIFIED BY 'first'", "GRANT SELECT, INSERT, UPDATE, DELETE ON "+s.schema+".* TO "+name)
	} else {
		s.exec("CREATE ROLE "+name+" LOGIN PASSWORD 'first'", "GRANT USAGE ON SCHEMA "+s.schema+" TO "+name,
			"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA "+s.schema+" TO "+name)
		for sequence := range strings.SplitSeq(s.query("SELECT sequencename FROM pg_sequences WHERE schemaname = current_schema() AND sequencename NOT LIKE 'log%'"), "; ") {
			if sequence != "" {
				s.exec("GRANT USAGE ON SEQUENCE " + sequence + " TO " + name)
			}
		}
	}
	s.t.Cleanup(func() {
		for _, statement := range drop {
			_, err := s.db.Exec(statement)
			must(s.t, err)
		}
	})
	return s.at(s.addressOf(name, "first")), name
}

func (s server) migrate(file string) {
	s.t.Helper()
	_, err := s.start(file, Options{})
	must(s.t, err)
}

func TestRowLevelSecurityLosesNoWriteAndNoRow(t *testing.T) {
	onServer(t, "PostgreSQL", []string{cardTable, cardRows}, func(t *testing.T, owner server) {
		owner.migrate(cardFile)
		user, _ := owner.newUser()
		owner.exec("CREATE POLICY reads ON cards FOR SELECT USING (true)", "CREATE POLICY frozen ON cards FOR UPDATE USING (id <> 2)", "ALTER TABLE cards ENABLE ROW LEVEL SECURITY")
		contains(t, user.findings(cardFile), "obstacle: row-level security", "allow_row_security")
		if found := user.findings(cardFile + "allow_row_security: true"); strings.Contains(found, "allow_row_security") {
			t.Error(found)
		}

		owner.exec("ALTER TABLE cards DISABLE ROW LEVEL SECURITY")
		r := startRegions(t, cardFile, user.database, newDatabase(t, databases["SQLite"], cardTable))
		r.adopt()
		owner.exec("ALTER TABLE cards ENABLE ROW LEVEL SECURITY")
		debit := r.step("debit", "2", 60)
		if w := debit.send(r.east(), "try"); w.Code == 200 {
			t.Fatal("a policy that is newer than the layout has skipped the debit silently")
		}
		r.deploy(cardFile) // A table in use keeps running.
		r.commit("debit", "2", 60)
		owner.has("SELECT count(*) FROM lockstep_waiting", "1")
		r.east().want("POST /adoption", "", 409, "row-level security")

		owner.exec("ALTER TABLE cards DISABLE ROW LEVEL SECURITY")
		must(t, r.east().accounts.RetryRows(t.Context()))
		r.have("SELECT balance FROM cards WHERE id = 2", "40")
	})
}

func TestMissingPrivilegesAreNamed(t *testing.T) {
	onServer(t, "PostgreSQL", []string{cardTable, cardRows, strings.Replace(logTable, "SERIAL", "bigserial PRIMARY KEY", 1)}, func(t *testing.T, owner server) {
		owner.migrate(logFile)
		user, name := owner.newUser()
		user.refuses(logFile, "GRANT USAGE ON SEQUENCE log_id_seq")
		owner.exec("GRANT USAGE ON SEQUENCE log_id_seq TO "+name, "REVOKE SELECT ON log FROM "+name, "REVOKE INSERT, UPDATE ON cards FROM "+name)
		contains(t, user.findings(logFile), "error: this database user lacks", "GRANT UPDATE ON", "GRANT INSERT ON", "GRANT SELECT ON")
	})
	onServer(t, "MySQL", []string{cardTable, cardRows, logTable}, func(t *testing.T, owner server) {
		owner.migrate(logFile)
		_, name := owner.newUser()
		owner.exec("REVOKE INSERT, UPDATE ON " + owner.schema + ".* FROM " + name)
		contains(t, owner.at(owner.addressOf(name, "first")).findings(logFile), "error: this database user lacks", "GRANT UPDATE ON", "`log` TO")
	})
}

func TestPartitionsAreExamined(t *testing.T) {
	schema := []string{
		"CREATE TABLE cards (id bigint PRIMARY KEY, balance int NOT NULL) PARTITION BY RANGE (id)",
		"CREATE TABLE low PARTITION OF cards (CHECK (balance >= 0), CHECK (id < 10)) FOR VALUES FROM (0) TO (10)",
		"CREATE TABLE rest PARTITION OF cards DEFAULT PARTITION BY HASH (id)", "CREATE TABLE leaf PARTITION OF rest FOR VALUES WITH (MODULUS 1, REMAINDER 0)", cardRows,
		"CREATE TABLE log (gid text, branch_id text, account text, n bigint, at timestamptz, PRIMARY KEY (gid, branch_id, n)) PARTITION BY RANGE (n)",
		"CREATE TABLE small PARTITION OF log FOR VALUES FROM (-10) TO (0)",
	}
	onServer(t, "PostgreSQL", schema, func(t *testing.T, owner server) {
		if found := owner.findings(cardFile); found != `warning: if your ORM numbers "id" from a sequence, two regions get the same ids; then set ids: sidecar, and otherwise ids: application` {
			t.Error(found)
		}
		r := startRegions(t, logFile, owner.database, newDatabase(t, databases["SQLite"], cardTable, logTable))
		r.adopt()
		r.commit("debit", "1", 10)
		r.step("debit", "1", 11).isRefused(r.east(), "rejected_value")
		for _, change := range []struct{ do, want, undo string }{
			{"ALTER TABLE leaf ADD CONSTRAINT cap CHECK (balance < 150)", `the constraint "cap"`, "ALTER TABLE leaf DROP CONSTRAINT cap"},
			{"CREATE UNIQUE INDEX once ON leaf (balance)", `unique index "once"`, "DROP INDEX once"},
			{"ALTER TABLE leaf SET UNLOGGED", "its partition leaf is unlogged", "ALTER TABLE leaf SET LOGGED"},
		} {
			owner.exec(change.do)
			owner.refuses(logFile, change.want)
			owner.exec(change.undo)
		}
	})
}

func TestARotatedPasswordIsReadFromItsFile(t *testing.T) {
	for _, name := range []string{"PostgreSQL", "MySQL"} {
		onServer(t, name, nil, func(t *testing.T, owner server) {
			_, first := owner.newUser()
			_, second := owner.newUser()
			path := filepath.Join(t.TempDir(), "the url")
			must(t, os.WriteFile(path, []byte("\ufeff"+owner.addressOf(first, "first")+"\r\n"), 0o600))
			address, err := sqlconn.ReadAddress(path)
			must(t, err)
			following := owner.at(address)
			contains(t, following.query("SELECT CURRENT_USER"), first)
			must(t, os.WriteFile(path, []byte(owner.addressOf(second, "first")), 0o600))
			following.db.SetMaxIdleConns(0)
			contains(t, following.query("SELECT CURRENT_USER"), second)
		})
	}
}

func TestMySQLsGuardDependsOnItsUsers(t *testing.T) {
	onServer(t, "MySQL", []string{cardTable, cardRows}, func(t *testing.T, owner server) {
		s, err := owner.start(cardFile, Options{})
		must(t, err)
		s.guard(true) // There is nothing to remove, and the owner may know that.
		user, _ := owner.newUser()
		_, migrator := owner.newUser()
		owner.exec("GRANT TRIGGER ON " + owner.schema + ".* TO " + migrator)
		statements, err := GuardStatements(t.Context(), s.config, owner.db, owner.dialect, false)
		must(t, err)
		for _, statement := range statements {
			owner.exec(strings.Replace(statement, "CREATE", "CREATE DEFINER = "+migrator, 1))
		}
		if statements, err := GuardStatements(t.Context(), s.config, user.db, user.dialect, true); len(statements) == 0 { // MariaDB shows the triggers.
			contains(t, err, "the privilege TRIGGER")
		}
		contains(t, owner.findings(cardFile), `warning: a trigger of "cards" runs as `+migrator)
		owner.exec("DROP USER " + migrator)
		contains(t, user.findings(cardFile), "obstacle: ", migrator)
	})
}

const visitsFile = `table: visits
id: id
ids: application
account_field: account
columns: {balance: {}, at: {type: timestamp, editable: true}}
branches: {credit: {confirm: {balance: payload.amount}}}
`

func (r *regions) keepTimes(times ...string) {
	r.t.Helper()
	for i, at := range times {
		r.east().want("POST /accounts", fmt.Sprintf(`{"id":"%d","row":{"at":%q}}`, 10+i, at), 204, "")
		r.east().want(fmt.Sprint("GET /accounts/", 10+i), "", 200, at)
		r.east().want("PATCH /accounts/1", fmt.Sprintf(`{"row":{"at":%q}}`, at), 204, "")
		r.east().want("GET /accounts/1", "", 200, at)
		r.east().hasNoDrift()
	}
}

func TestTimesDoNotDependOnTheServersZone(t *testing.T) {
	const visits = "CREATE TABLE visits (id bigint PRIMARY KEY, balance int NOT NULL, at MOMENT NULL)"
	start := func(t *testing.T, east server, wantAdopted string) *regions {
		r := startRegions(t, visitsFile, east.database, newDatabase(t, databases["SQLite"], visits))
		r.adopt()
		r.east().want("GET /accounts/1", "", 200, wantAdopted)
		return r
	}
	onServer(t, "PostgreSQL", []string{visits, "INSERT INTO visits VALUES (1, 0, '1900-01-01 00:00Z')"}, func(t *testing.T, owner server) {
		start(t, owner.with("timezone", "Asia/Shanghai"), "1900-01-01T00:00:00Z").keepTimes("0001-01-01T00:00:00Z", "2030-01-01T00:00:00.5Z")
	})
	onServer(t, "MySQL", []string{visits}, func(t *testing.T, owner server) {
		owner.with("time_zone", "'+00:00'").exec("INSERT INTO visits VALUES (1, 0, '2025-10-26 01:30:00')")
		start(t, owner.with("time_zone", "'"+owner.addZoneWithRepeatedHour()+"'"), "2025-10-26T01:30:00Z").
			keepTimes("2025-10-26T00:30:00Z", "2025-10-26T01:30:00.25Z", "2025-07-01T00:00:00Z")
	})
}

// addZoneWithRepeatedHour defines Berlin's year 2025, because the test server has no time zones.
func (s server) addZoneWithRepeatedHour() (name string) {
	id := s.query("SELECT 100000 + CONNECTION_ID()")
	s.exec("INSERT INTO mysql.time_zone VALUES ("+id+", 'N')", "INSERT INTO mysql.time_zone_name VALUES ('"+s.schema+"', "+id+")",
		"INSERT INTO mysql.time_zone_transition_type VALUES ("+id+", 0, 3600, 0, 'CET'), ("+id+", 1, 7200, 1, 'CEST')",
		"INSERT INTO mysql.time_zone_transition VALUES ("+id+", 1743296400, 1), ("+id+", 1761440400, 0)")
	s.t.Cleanup(func() {
		for _, table := range []string{"", "_name", "_transition_type", "_transition"} {
			_, err := s.db.Exec("DELETE FROM mysql.time_zone" + table + " WHERE Time_zone_id = " + id)
			must(s.t, err)
		}
	})
	return s.schema
}

func TestTheGuardAdmitsTheSidecarUnderTheSimpleProtocol(t *testing.T) {
	onServer(t, "PostgreSQL", []string{cardTable, cardRows}, func(t *testing.T, owner server) {
		r := startRegions(t, cardFile, owner.with("default_query_exec_mode", "simple_protocol").database, newDatabase(t, databases["SQLite"], cardTable))
		r.adopt()
		r.east().guard(false)
		r.commit("debit", "1", 30)
		r.have("SELECT balance FROM cards WHERE id = 1", "70")
	})
}

func TestMySQLStoresTheIDZero(t *testing.T) {
	onServer(t, "MySQL", []string{"CREATE TABLE cards (id SERIAL, balance int NOT NULL)"}, func(t *testing.T, owner server) {
		s, err := owner.start(cardFile, Options{})
		must(t, err)
		s.want("POST /accounts", `{"id":"0","row":{}}`, 204, "")
		s.has("SELECT id, @@sql_mode LIKE '%STRICT_TRANS_TABLES%' FROM cards", "0 1")
	})
}
