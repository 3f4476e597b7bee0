package sidecar

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
)

// skipWrites installs a trigger that silently undoes an event. MySQL has one only for an update.
func (d database) skipWrites(event, table string) {
	d.t.Helper()
	switch on := " BEFORE " + event + " ON " + table + " FOR EACH ROW "; d.dialect.Dialect {
	case barrier.PostgreSQL:
		d.exec("CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN OLD; END $$", "CREATE TRIGGER skip"+on+"EXECUTE FUNCTION skip()")
	case barrier.MySQL:
		d.exec("CREATE TRIGGER skip" + on + "SET NEW.balance = OLD.balance")
	default:
		d.exec("CREATE TRIGGER skip" + on + "BEGIN SELECT RAISE(IGNORE); END")
	}
}

func TestASkippedUpdateIsFoundByTheCheckAndMakesItsRowWait(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := adoptedRegions(t, create, cardFile, cardRows, cardTable)
		r.east().skipWrites("UPDATE", "cards")
		contains(t, r.east().findings(cardFile), `obstacle: branch "debit" has failed in a trial`, "lacks what was written")
		must(t, r.east().refresh(t.Context()))
		r.commit("debit", "1", 60)
		r.east().has("SELECT count(*) FROM lockstep_waiting", "1")
		r.step("debit", "1", 60).isRefused(r.east(), "below_min")
	})
}

func TestASkippedHistoryRowFailsTheCheckAndTheConfirm(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := adoptedRegions(t, create, logFile, cardRows, cardTable, logTable)
		if r.east().dialect.Dialect == barrier.MySQL {
			r.east().exec("CREATE TRIGGER fail BEFORE INSERT ON log FOR EACH ROW SIGNAL SQLSTATE '45000'")
		} else {
			r.east().skipWrites("INSERT", "log")
		}
		contains(t, r.east().findings(logFile), `obstacle: branch "debit" has failed in a trial`, "append to log")
		if w := r.step("debit", "1", 60).succeeds(r.east(), "try").send(r.east(), "confirm"); w.Code < 500 {
			t.Errorf("the confirm got %d %s", w.Code, w.Body)
		}
	})
}

func TestTheTrialLeavesNothingBehind(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		for rows, want := range map[string]string{"DELETE FROM cards": "", cardRows: "100; 100"} {
			d := newDatabase(t, create, cardTable, logTable, rows)
			if found := d.findings(logFile); strings.Contains(found, "obstacle") || strings.Contains(found, "branch \"") {
				t.Error(found)
			}
			d.has("SELECT balance FROM cards", want)
			d.has("SELECT count(*) FROM log", "0")
		}
	})
}

func TestTheCheckTriesASamplePayload(t *testing.T) {
	const stockFile = `table: stock
id: id
account_field: sku
columns: {on_hand: {}, reserved: {min: 0, max: on_hand}, label: {type: text, replaceable: true}, seen: {type: timestamp, replaceable: true}}
branches:
  b: `
	d := newDatabase(t, testdb.SQLite, "CREATE TABLE stock (id text PRIMARY KEY, on_hand int NOT NULL, reserved int NOT NULL, label text NOT NULL, seen datetime)")
	for branch, want := range map[string]string{
		"{try: {reserved: payload.qty}}":                                        `obstacle: branch "b" would answer 400 to the payload {"qty":1,"sku":"1"}: try.reserved`,
		"{try: {reserved: payload.qty}, sample: {qty: -2}}":                     "",
		`{try: {reserved: payload.qty}, refuse: "payload.qty < 0 ? '' : 'no'"}`: "",
		"{confirm: {on_hand: payload.line.qty}}":                                `warning: the check found no payload for branch "b"`,
		"{confirm: {on_hand: payload.line.qty}, sample: {line: {qty: one}}}":    `obstacle: branch "b" would answer 400`,
		"{replace: {label: {from: payload.a, to: payload.b}, seen: {from: payload.c, to: payload.d}}, confirm: {on_hand: payload.e * payload.f}}": "",
	} {
		if found := d.findings(stockFile + branch); !strings.HasPrefix(found, want) || want == "" && found != "" {
			t.Errorf("%s:\n got %s\nwant %s", branch, found, want)
		}
	}
}

func TestANewRowTakesTheDefaultsIfTheFileSaysSo(t *testing.T) {
	const file = `table: users
id: id
account_field: account
columns: {balance: {min: 0}, status: {type: text}, active: {type: boolean}, joined: {type: timestamp}, note: {type: text, keep_null: true}}
branches: {credit: {confirm: {balance: payload.amount}}}
`
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		d := newDatabase(t, create, `CREATE TABLE users (id varchar(9) PRIMARY KEY, balance int NOT NULL DEFAULT 5, status varchar(9) NOT NULL DEFAULT 'it''s',
			active boolean DEFAULT TRUE, joined WALLTIME DEFAULT CURRENT_TIMESTAMP, note varchar(9) DEFAULT NULL)`)
		contains(t, d.findings(file), `warning: POST /accounts ignores the defaults of ["balance" "status" "active" "joined"]`)
		released, err := d.start(file, Options{})
		must(t, err)
		released.want("POST /accounts", `{"id":"bob","row":{}}`, 204, "")
		released.want("GET /accounts/bob", "", 200, `"status":""`)

		s, err := d.start(file+"use_defaults: true", Options{})
		must(t, err)
		s.want("POST /accounts", `{"id":"ann","row":{}}`, 400, "row.joined: its default is not a constant")
		s.want("POST /accounts", `{"id":"ann","row":{"joined":null,"balance":0}}`, 204, "")
		s.annHas(`{"active":true,"balance":0,"joined":null,"note":null,"status":"it's"}`)
	})
}

func TestADraftAsksUnlessOneColumnIsClearlyTheBalance(t *testing.T) {
	for columns, want := range map[string]string{
		"created_time int, remain_quota int, used_quota int": `the candidates are ["created_time" "remain_quota" "used_quota"]`,
		"team_id text, spend real":                           "--no-counters",
		"balance int, points int":                            "--counters",
		"price decimal(9,2), low_stock int, stock int":       "try: {stock: -payload.amount}",
		"frozen_balance int, balance int, created_time int":  "created_time: {type: number",
	} {
		d := newDatabase(t, testdb.SQLite, "CREATE TABLE t (id text PRIMARY KEY, "+columns+")")
		draft, err := Draft(t.Context(), d.db, d.dialect, "t", nil)
		contains(t, []any{string(draft), err}, want)
	}
}
