package main

import (
	"crypto/hmac"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// reconWorld is a directory with a mapping, a channel's outbox and a participant's database.
type reconWorld struct {
	t   *testing.T
	dir string
}

const reconMapping = `channel: acme
only_channel: true
kind: business
format: csv
trailer: {begins: "T", fields: {count: {column: 2}, sum: {column: 3}}}
fields: {merchant: {column: 1}, order_no: {column: 2}, amount: {column: 3}, state: {column: 4}, time: {column: 5}}
states: {OK: paid}
currency: CNY
zone: UTC
day_cut: "22:00"
name: '^acme_(?P<day>\d{8})\.csv$'
signature: {type: none}
source: {url: %s}
`

func newReconWorld(t *testing.T) *reconWorld {
	t.Helper()
	w := &reconWorld{t, t.TempDir()}
	for _, d := range []string{"outbox", "books"} {
		if err := os.Mkdir(filepath.Join(w.dir, d), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	w.write("mapping.yaml", fmt.Sprintf(reconMapping, filepath.Join(w.dir, "outbox")))
	db, d, err := sqldb.Open(t.Context(), "sqlite:"+filepath.Join(w.dir, "books", "merchant.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := payment.Migrate(t.Context(), db, d); err != nil {
		t.Fatal(err)
	}
	if _, err := db.Exec(`INSERT INTO payment (id, merchant, order_no, body, digest, gid, state, created_ms, decided_ms) VALUES (?, 'm', '1', '{"merchant":"m","order_no":"1","buyer":"b","amount":100,"currency":"CNY"}', '', 'g', 'paid', 1732103990000, 1732104000000)`,
		payment.PaymentID("m", "1")); err != nil { // 2024-11-20 12:00 UTC
		t.Fatal(err)
	}
	return w
}

// lacking pays a second order at the time of the first, and returns a statement that has only that one.
// Unlike an empty file, it proves that the channel lacks the first order.
func (w *reconWorld) lacking() string {
	w.t.Helper()
	db, _, err := sqldb.Open(w.t.Context(), "sqlite:"+filepath.Join(w.dir, "books", "merchant.db"))
	if err != nil {
		w.t.Fatal(err)
	}
	defer db.Close()
	var at int64
	if err := db.QueryRow(`INSERT INTO payment (id, merchant, order_no, body, digest, gid, state, created_ms, decided_ms)
		SELECT ?, 'm', '9', '{"merchant":"m","order_no":"9","buyer":"b","amount":900,"currency":"CNY"}', '', 'g9', 'paid', created_ms, decided_ms FROM payment RETURNING decided_ms`,
		payment.PaymentID("m", "9")).Scan(&at); err != nil {
		w.t.Fatal(err)
	}
	return "m,9,900,OK," + time.UnixMilli(at).UTC().Format(time.RFC3339) + "\nT,1,900\n"
}

func (w *reconWorld) write(name, text string) {
	w.t.Helper()
	if err := os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600); err != nil {
		w.t.Fatal(err)
	}
}

// do runs a command as an operator does, whose environment says where things are.
func (w *reconWorld) do(want int, args ...string) string {
	w.t.Helper()
	w.t.Setenv("LOCKSTEP_RECON_STATE", "sqlite:"+filepath.Join(w.dir, "recon.db"))
	w.t.Setenv("LOCKSTEP_RECON_DIR", filepath.Join(w.dir, "recon"))
	w.t.Setenv("LOCKSTEP_RECON_MAPPING", filepath.Join(w.dir, "mapping.yaml"))
	w.t.Setenv("LOCKSTEP_RECON_BOOKS", "sqlite:"+filepath.Join(w.dir, "books"))
	var out strings.Builder
	if code := run(w.t.Context(), append([]string{"recon"}, args...), &out, &out, noEnv); code != want {
		w.t.Fatalf("lockstep recon %q: exit code %d, want %d\n%s", args, code, want, out.String())
	}
	return out.String()
}

func (w *reconWorld) says(text string, parts ...string) {
	w.t.Helper()
	for _, p := range parts {
		if !strings.Contains(text, p) {
			w.t.Errorf("it does not say %q:\n%s", p, text)
		}
	}
}

// A day goes from the channel's directory to its report; the exit code says whether differences stand, and each line next: leads on.
func TestADayIsReconciledByCommands(t *testing.T) {
	w := newReconWorld(t)
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "file: 0 of the 1 files", "next: lockstep recon load")
	w.write("outbox/acme_20241120.csv", "m,1,100,OK,2024-11-20T12:00:01Z\nm,2,250,OK,2024-11-20T13:00:00Z\nT,2,350\n")
	w.says(w.do(exitOK, "fetch"), "acme_20241120.csv", "next: lockstep recon load")
	w.says(w.do(exitOK, "load"), "2 lines, 0 bad", "next: lockstep recon run --dry-run")
	w.says(w.do(exitOK, "load"), "nothing to load")
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20", "--dry-run"), "short", "unresolved differences: 1; this dry run changed nothing")
	w.says(w.do(exitOK, "cases"), "no case is open")
	metrics := filepath.Join(w.dir, "recon.prom")
	w.says(w.do(exitFailure, "run", "--day", "20241120", "--metrics", metrics), "1 matched", "unresolved differences: 1", "next: lockstep recon cases")
	if raw, err := os.ReadFile(metrics); err != nil || !strings.Contains(string(raw), `lockstep_recon_differences{channel="acme",kind="business",class="short"} 1`) {
		t.Errorf("%s, %v", raw, err)
	}
	id := strings.Fields(strings.Split(w.do(exitOK, "cases"), "\n")[1])[0]
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20", "--dry-run"), id) // of a day that was compared
	w.says(w.do(exitOK, "show", id), "m,2,250,OK", "next: lockstep recon book "+id)
	w.says(w.do(exitFailure, "show", "nothing"), "no such case", "next: lockstep recon cases --all")
	w.says(w.do(exitOK, "book", id, "--buyer", "b", "--item", "x=1", "--reason", "receipt", "--payments", "http://127.0.0.1:1", "--dry-run"), "would book order 2 of merchant m: 250 CNY from b")
	w.says(w.do(exitFailure, "book", id, "--buyer", "b", "--item", "x=1", "--reason", "receipt"), "payments: it is empty", "next: ")
	w.says(w.do(exitOK, "settle", id, "--reason", "the channel gave it back", "--who", "ann"), "is ended")
	w.says(w.do(exitOK, "run", "--day", "2024-11-20"), "no unresolved differences", "next: lockstep recon report")
	html, sheet := filepath.Join(w.dir, "r.html"), filepath.Join(w.dir, "r.csv")
	w.do(exitOK, "report", "--channel", "acme", "--day", "2024-11-20", "--html", html, "--csv", sheet)
	for _, path := range []string{html, sheet} {
		if raw, err := os.ReadFile(path); err != nil || !strings.Contains(string(raw), id) {
			t.Errorf("%s: %v", path, err)
		}
	}
	w.says(w.do(exitOK, "report", "--audit"), "ann", "the channel gave it back", "compare")
	w.write("outbox/acme_20241120.csv", "m,1,100,OK,2024-11-20T12:00:01Z\nT,1,100\n")
	w.says(w.do(exitFailure, "load", filepath.Join(w.dir, "outbox", "acme_20241120.csv")), "name: ", "is loaded already", "next: ")
}

// Watching does the same by itself, for every day whose time has come.
func TestWatchingGoesThroughTheDays(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "m,1,100,OK,2024-11-20T12:00:01Z\nT,1,100\n")
	w.write("outbox/acme_20241121.csv", "T,0,0\n")
	w.says(w.do(exitOK, "watch", "--once"), "day 20241120", "1 matched", "day 20241121", "no unresolved differences", "day 20241122 waits: file: 0 of the 1 files")
}

// A watch that finds no file, because there is none or the mapping looks for another name, says so, and its alert fires.
func TestWatchingSaysThatNothingHasCome(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme-20241120.csv", "T,0,0\n")
	metrics := filepath.Join(w.dir, "recon.prom")
	w.says(w.do(exitOK, "watch", "--once", "--metrics", metrics), "nothing was compared yet: no file name matches ^acme_")
	raw, err := os.ReadFile(metrics)
	if err != nil {
		t.Fatal(err)
	}
	w.says(string(raw), `lockstep_recon_day_cut_seconds{channel="acme",kind="business"} 0`)
}

// A day that no time makes ready is an error of every look, and is not waited for in silence.
func TestWatchingSaysWhatAPersonMustMend(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "m,1,100,OK,2024-11-20T12:00:01Z\nT,1,100\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	for _, lost := range []string{"sorted", "files"} {
		if err := os.RemoveAll(filepath.Join(w.dir, "recon", lost)); err != nil {
			t.Fatal(err)
		}
	}
	w.says(w.do(exitFailure, "watch", "--once"), "load its files again", "next: lockstep recon load")
	w.do(exitOK, "load", filepath.Join(w.dir, "outbox", "acme_20241120.csv"))
	w.says(w.do(exitOK, "watch", "--once"), "day 20241120", "1 matched")
}

func TestAWrongMappingNamesItsFields(t *testing.T) {
	w := newReconWorld(t)
	w.write("mapping.yaml", "channel: Acme\nkind: daily\n")
	w.says(w.do(exitUsage, "load"), "channel: ", "kind: ", "next: ")
	w.do(exitUsage, "run", "--day", "yesterday")
}

// Every command of the runbook runs in the situation that its step describes, and exits with the expected code.
func TestTheDayEndRunbookRuns(t *testing.T) {
	r := openRunbook(t, "day-end-differences")
	if !strings.HasPrefix(r.warning, "**Do not run `lockstep recon ") {
		t.Error("it does not begin with the wrong command")
	}
	payments := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) { fmt.Fprint(rw, `{"state":"paid"}`) }))
	defer payments.Close()
	var w *reconWorld
	receive := func(file string) {
		w.write("outbox/acme_20241120.csv", file)
		w.do(exitOK, "fetch")
	}
	incident := func(file string) {
		w = newReconWorld(t)
		r.values = map[string]string{"STATE": "sqlite:" + filepath.Join(w.dir, "recon.db"), "DIR": filepath.Join(w.dir, "recon"),
			"MAPPING": filepath.Join(w.dir, "mapping.yaml"), "BOOKS": "sqlite:" + filepath.Join(w.dir, "books"), "PAYMENTS": payments.URL,
			"DAY": "2024-11-20", "FILE": filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241120.csv")}
		receive(file)
		w.do(exitOK, "load")
	}
	firstCase := func(list string) string { return strings.Fields(strings.Split(list, "\n")[1])[0] }
	const second, third = "m,2,250,OK,2024-11-20T13:00:00Z\n", "m,3,50,OK,2024-11-20T14:00:00Z\n"

	incident(paidLine + second + third + "T,3,400\n") // two orders that our books lack
	w.do(exitFailure, "run", "--day", "20241120")
	r.values["CASE"] = firstCase(r.expect("recon cases", exitOK, "short"))
	r.expect("recon show", exitOK, "next: lockstep recon book")
	r.expect("recon settle", exitOK, "is ended")
	r.values["CASE"] = firstCase(w.do(exitOK, "cases"))
	r.expect("recon book", exitOK, "would book")
	r.expect("recon book", exitOK, "is paid")
	r.expect("recon run", exitOK, "no unresolved differences")

	incident(second + "T,1,250\n") // another account's file
	r.expect("recon run", exitFailure, "unresolved differences: 2")
	r.expect("recon unload", exitOK)

	incident("T,0,0\n") // our order is in the next day's file
	r.expect("recon run", exitOK, "no unresolved differences")
	receive(third + "T,1,50\n")
	r.expect("recon reject", exitOK)
	receive(second + "T,1,250\n")
	r.expect("recon amend", exitOK, "would be cases")
	r.expect("recon amend", exitOK, "next: lockstep recon cases")
}

// What a run could not do is told with what it found, counted, and gone on with by the next look of a watch, also when no new day has
// come.
func TestWhatIsDueIsCountedAndGoneOnWith(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", w.lacking()) // the channel does not have what is paid here
	metrics := filepath.Join(w.dir, "recon.prom")
	counted := func(lines ...string) {
		t.Helper()
		raw, err := os.ReadFile(metrics)
		if err != nil {
			t.Fatal(err)
		}
		w.says(string(raw), lines...)
	}
	owed := []string{`lockstep_recon_differences{channel="acme",kind="business",class="long"} 1`, `lockstep_recon_due{channel="acme",kind="business"} 1`}
	w.says(w.do(exitFailure, "watch", "--once", "--metrics", metrics), "payments: it is empty", "long", "unresolved differences: 1")
	counted(owed...)
	w.says(w.do(exitFailure, "watch", "--once"), "payments: it is empty")
	w.write("outbox/acme_20241121.csv", "T,0,0\n") // a clean day does not hide the day before
	w.says(w.do(exitFailure, "watch", "--once", "--metrics", metrics), "payments: it is empty", "day 20241121", "no unresolved differences")
	counted(owed...)
	id := strings.Fields(strings.Split(w.do(exitOK, "cases"), "\n")[1])[0]
	w.says(w.do(exitOK, "show", id), "next: lockstep recon run --day 20241120")
	w.says(w.do(exitOK, "settle", id, "--reason", "x", "--dry-run"), "would settle") // its reversal was begun, and reached nobody
	w.says(w.do(exitFailure, "settle", id, "--reason", "x", "--dry-run", "--books", ""), "its reversal was begun")
	w.says(w.do(exitFailure, "book", id, "--reason", "x", "--dry-run"), "settle it instead")
	w.says(w.do(exitOK, "settle", id, "--reason", "the channel has it"), "is ended")
	w.says(w.do(exitOK, "report", "--audit"), "reversal withdrawn")
	w.do(exitOK, "watch", "--once")
}

// The case of a statement's entry whose reversal was begun, and which the ledger has not, can be settled too.
func TestAnEntrysCaseIsSettledAfterItsReversalWasBegun(t *testing.T) {
	w := newReconWorld(t)
	w.write("mapping.yaml", `channel: bank
only_channel: true
kind: bill
format: csv
trailer: {begins: "T", fields: {count: {column: 2}, sum: {column: 3}}}
fields: {account: {column: 1}, transfer: {column: 2}, direction: {column: 3}, amount: {column: 4}, time: {column: 5}}
currency: CNY
name: '^bank_(?P<day>\d{8})\.csv$'
signature: {type: none}
accounts: [b]
`)
	db, err := barrier.OpenSQLite(t.Context(), filepath.Join(w.dir, "books", "buyer.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	o := ledger.Options{Now: func() time.Time { return time.Date(2024, 11, 20, 12, 0, 0, 0, time.UTC) }}
	l, err := ledger.New(barrier.SQLite, o)
	err = errors.Join(err, ledger.Migrate(t.Context(), db, barrier.SQLite, o), l.OpenAccount(t.Context(), db, ledger.Account{ID: "a", Currency: "CNY", Overdraft: true}),
		l.OpenAccount(t.Context(), db, ledger.Account{ID: "b", Currency: "CNY", Overdraft: true}),
		l.InTx(t.Context(), db, func(tx *sql.Tx) error {
			return l.Transfer(t.Context(), tx, ledger.Transfer{ID: "t1", Legs: []ledger.Leg{{Debit: "a", Credit: "b", Minor: 500, Currency: "CNY"}}})
		}))
	if err != nil {
		t.Fatal(err)
	}
	w.write("bank_20241120.csv", "nonsense\nT,1,0\n") // which holds the reversal
	w.do(exitOK, "load", filepath.Join(w.dir, "bank_20241120.csv"))
	w.do(exitFailure, "run", "--day", "2024-11-20")
	state, err := barrier.OpenSQLite(t.Context(), filepath.Join(w.dir, "recon.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer state.Close()
	var id string
	_, err = state.Exec("INSERT INTO recon_reversal (id, finding, state, begun_ms) SELECT 'recon-' || id, id, 'begun', 1 FROM recon_finding WHERE class = 'long'") // as a run that is killed then leaves it
	if err = errors.Join(err, state.QueryRow("SELECT id FROM recon_finding WHERE class = 'long'").Scan(&id)); err != nil {
		t.Fatal(err)
	}
	w.says(w.do(exitOK, "settle", id, "--reason", "the bank has it", "--dry-run"), "would settle")
	w.says(w.do(exitOK, "settle", id, "--reason", "the bank has it"), "is ended")
	if err := l.InTx(t.Context(), db, func(tx *sql.Tx) error { return l.Reverse(t.Context(), tx, "recon-"+id, "t1", "", "") }); !errors.Is(err, barrier.ErrRefused) {
		t.Errorf("the call comes late: %v", err)
	}
}

// A file that is refused is set aside and does not keep the others out; what the channel puts in its place is fetched, also if it is as long.
func TestARefusedFileIsFetchedAgain(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "m,1,100,OK,2024-11-20T12:00:01Z\nT,1,101\n")
	w.write("outbox/acme_20241121.csv", "T,0,0\n")
	w.do(exitOK, "fetch")
	w.says(w.do(exitFailure, "load"), "acme_20241120.csv.refused", "acme_20241121.csv: acme business day 20241121")
	w.write("outbox/acme_20241120.csv", "m,1,100,OK,2024-11-20T12:00:01Z\nT,1,100\n")
	w.says(w.do(exitOK, "fetch"), "acme_20241120.csv")
	w.says(w.do(exitOK, "load"), "1 lines, 0 bad")
}

// Two accounts whose files have the same names do not take each other's.
func TestEachChannelHasItsOwnInbox(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "m,1,100,OK,2024-11-20T12:00:01Z\nT,1,100\n")
	w.do(exitOK, "fetch")
	mapping, err := os.ReadFile(filepath.Join(w.dir, "mapping.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	w.write("mapping.yaml", strings.Replace(string(mapping), "channel: acme", "channel: second", 1))
	w.says(w.do(exitOK, "load"), "nothing to load")
	w.write("recon/inbox/acme_20241120.csv", "m,2,100,OK,2024-11-20T12:00:01Z\nT,1,100\n") // by a person's hand
	w.says(w.do(exitOK, "load"), "second business day 20241120")
	w.write("mapping.yaml", strings.Replace(string(mapping), "channel: acme", "channel: third", 1))
	w.says(w.do(exitOK, "load"), "nothing to load") // it is the second's
}

// A file that a person has put into the inbox for all channels, and that one of them refuses, may be another one's: it stays there.
func TestAFileOfTheSharedInboxIsNotTakenFromAnother(t *testing.T) {
	w := newReconWorld(t)
	w.do(exitOK, "cases") // makes the directory
	w.signed("second", "recon/inbox/acme_20241120.csv", "m,1,100,OK,2024-11-20T12:00:01Z\nT,1,100\n")
	w.of("first")
	w.says(w.do(exitFailure, "load"), "the signature is wrong")
	w.of("second")
	w.says(w.do(exitOK, "load"), "second business day 20241120")
	w.of("first")
	w.says(w.do(exitOK, "load"), "nothing to load")
}

// Nor does it keep the others' days from being compared that have their own file of its name; but it holds their reversals, as it may be theirs.
func TestAFileOfTheSharedInboxStopsNoOtherChannel(t *testing.T) {
	w := newReconWorld(t)
	w.do(exitOK, "cases") // makes the directory
	w.signed("first", "outbox/acme_20241120.csv", "T,0,0\n")
	w.of("first")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	w.signed("second", "recon/inbox/acme_20241120.csv", "m,1,100,OK,2024-11-20T12:00:01Z\nT,1,100\n")
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "unresolved differences: 1", "HELD: ")
	w.untouched()
	w.says(w.do(exitFailure, "reject", filepath.Join(w.dir, "recon", "inbox", "acme_20241120.csv"), "--reason", "not ours"), "may be another channel's")
	w.of("second")
	w.says(w.do(exitOK, "load"), "second business day 20241120")
}

// Nor where it has another name than theirs, or is one part more than they have.
func TestAFileOfTheSharedInboxStopsNoOtherChannelWhateverItsName(t *testing.T) {
	w := newReconWorld(t)
	w.of("first")
	raw, err := os.ReadFile(filepath.Join(w.dir, "mapping.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	w.write("mapping.yaml", strings.Replace(string(raw), `\d{8})\.csv`, `\d{8})_(?P<part>\d)(_\d{4})?\.csv`, 1))
	w.signed("first", "outbox/acme_20241120_1_0900.csv", "T,0,0\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	for _, name := range []string{"acme_20241120_1_0915.csv", "acme_20241120_2.csv"} {
		w.signed("second", "recon/inbox/"+name, "m,1,100,OK,2024-11-20T12:00:01Z\nT,1,100\n")
	}
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "unresolved differences: 1", "HELD: ", "move it to its channel's inbox")
	w.untouched()
}

// of has the mapping be that of a channel that signs its files.
func (w *reconWorld) of(channel string) {
	w.t.Helper()
	w.write(channel+".key", strings.Repeat(channel, 16))
	mapping := fmt.Sprintf(reconMapping, filepath.Join(w.dir, "outbox"))
	w.write("mapping.yaml", strings.NewReplacer("channel: acme", "channel: "+channel, "{type: none}", "{type: hmac-sha256, key_file: "+filepath.Join(w.dir, channel+".key")+"}").Replace(mapping))
}

// signed writes a file of such a channel.
func (w *reconWorld) signed(channel, name, text string) {
	w.t.Helper()
	mac := hmac.New(sha256.New, []byte(strings.Repeat(channel, 16)))
	mac.Write([]byte(text))
	w.write(name, text)
	w.write(name+channelfile.SignatureSuffix, hex.EncodeToString(mac.Sum(nil)))
}

// Another day's file that was loaded is taken back, and the right one takes its place; once the day is compared its file stays.
func TestAWrongFileIsTakenBack(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "nonsense\nm,1,101,OK,2024-11-20T12:00:01Z\nT,2,101\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	back := []string{"unload", "--day", "2024-11-20", "--reason", "the other account's"}
	w.says(w.do(exitOK, append(back, "--dry-run")...), "would remove acme_20241120.csv")
	w.says(w.do(exitOK, back...), "removed acme_20241120.csv", "next: lockstep recon fetch --day 20241120")
	w.says(w.do(exitFailure, back...), "day: no such file of")
	w.says(w.do(exitOK, "cases"), "no case is open")
	w.says(w.do(exitOK, "load"), "nothing to load")
	w.write("outbox/acme_20241120.csv", "nonsense\nm,1,100,OK,2024-11-20T12:00:01Z\nT,2,100\n")
	w.says(w.do(exitOK, "fetch"), "acme_20241120.csv")
	w.says(w.do(exitOK, "load"), "2 lines, 1 bad")
	w.says(w.do(exitOK, "cases"), "bad-line")
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "1 matched")
	w.says(w.do(exitFailure, back...), "was compared with its files")
	w.says(w.do(exitOK, "report", "--audit"), "unload", "the other account's")
}
