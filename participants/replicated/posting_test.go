package replicated_test

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/posting"
)

// This file explores posting.Decide and its runner against the real SDK.

// RoundTrip serves a request without a socket.
func (s *site) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, r)
	return w.Result(), nil
}

// exploration is one account in one database. It opens with 1,000, and has two earlier debits of 1. The explored branch debits 100.
type exploration struct {
	*site
	user string
	home bool
	// stored is what the database has done of the branch: nothing, held, posted or cancelled.
	stored string
	// lostEntry and lostRows say which of the branch's two records are deleted. lostOthers counts the earlier debits that have lost both.
	lostEntry, lostRows bool
	lostOthers          int
	// hasPhantom means that the table also has an entry that was never posted.
	hasPhantom bool
	// ahead is added to the time at which the transactions began.
	ahead time.Duration
}

// begunMillis is when the explored transactions began.
var begunMillis = time.Now().Add(-time.Second).UnixMilli()

func (x *exploration) gid(name string) string { return x.user[strings.Index(x.user, "}")+1:] + name }

func (x *exploration) record(name string, amount int64, goal posting.Goal) posting.Record {
	r := posting.Record{Goal: goal}
	text := fmt.Appendf(nil, `{"Tx":{"Gid":%q,"Mode":1},"Branch":{"ID":"01"}}`, x.gid(name)) // A TCC transaction. Participants do not import its type.
	if err := json.Unmarshal(text, &r); err != nil {
		x.t.Fatal(err)
	}
	r.Tx.BegunAt, r.Slot, r.Epoch = begunMillis+x.ahead.Milliseconds(), barrier.SlotOf(x.gid(name)), 101
	r.Branch.Confirm, r.Branch.Cancel, r.Branch.Payload = "http://site/spend/confirm", "http://site/spend/cancel", fmt.Appendf(nil, `{"User":%q,"Amount":%d}`, x.user, amount)
	r.Endpoint, r.Apply, r.Home, r.AccountSlot, r.AccountEpoch = "http://site", "http://site/spend/apply", x.home, annSlot, 101
	return r
}

// run makes ordinary calls. A replica gets a hold in place of a try, and a takeover's apply in place of a confirm.
func (x *exploration) run(name string, amount int64, ops ...string) {
	for _, op := range ops {
		if !x.home {
			op = map[string]string{"try": "hold", "confirm": "apply"}[op]
		}
		call := x.identity(x.gid(name), op)
		if op == "apply" || op == "confirm" {
			call.Resent, call.BegunMillis = op == "apply", begunMillis+x.ahead.Milliseconds()
		}
		must(x.t, x.p.Call(x.t.Context(), "/spend/"+op, call, x.record(name, amount, posting.Posted).Branch.Payload))
	}
}

func (x *exploration) lose(name string, entry, rows bool) {
	if entry {
		x.exec("DELETE FROM lockstep_entry WHERE gid = ?", x.gid(name))
	}
	if rows {
		x.exec("DELETE FROM "+x.p.Barrier().Table()+" WHERE gid = ?", x.gid(name))
		x.exec("DELETE FROM lockstep_outcome WHERE id = ?", outcome.ID("credits", x.gid(name)))
	}
}

func (x *exploration) prepare() {
	must(x.t, x.accounts.Open(x.t.Context(), x.user, credits{Free: 1000}))
	for i := range 2 {
		x.run(fmt.Sprint("earlier", i), 1, "try", "confirm")
	}
	x.run("g", 100, map[string][]string{"held": {"try"}, "posted": {"try", "confirm"}, "cancelled": {"try", "cancel"}}[x.stored]...)
	x.lose("g", x.lostEntry, x.lostRows)
	for i := range x.lostOthers {
		x.lose(fmt.Sprint("earlier", i), true, true)
	}
	if x.hasPhantom {
		x.exec(`INSERT INTO lockstep_entry (participant, gid, branch_id, account, amount, currency, debit, handler, payload, state, risk_epoch, changed_ms, checksum)
			VALUES ('credits', ?, '01', ?, 1, '', true, 'spend', '{}', 'posted', 0, 1, 0)`, x.gid("phantom"), x.user)
	}
}

func (x *exploration) balance() (c credits) {
	must(x.t, sqldb.InTx(x.t.Context(), x.db, func(tx *sql.Tx) (err error) {
		c, err = x.table().Read(x.t.Context(), tx, x.user)
		return err
	}))
	return c
}

func inspects(purpose posting.Purpose) bool {
	return purpose == posting.Repair || purpose == posting.Overrule
}

func (x *exploration) send(r posting.Record, purpose posting.Purpose) error {
	runner := posting.Runner{HTTP: &http.Client{Transport: x.site}}
	if purpose == posting.Recover { // It inspects first, and reads back on its own.
		evidence, err := runner.Inspect(x.t.Context(), []posting.Record{r})
		must(x.t, err)
		if d := posting.Decide(r, evidence[0], purpose); d.Done() {
			return nil
		}
	}
	if inspects(purpose) {
		return runner.Run(x.t.Context(), []posting.Record{r}, purpose)
	}
	return runner.Send(x.t.Context(), r, purpose)
}

// isStopped reports whether the account is listed as unusable. At its home, it must then take no try.
func (x *exploration) isStopped() bool {
	listed := strings.Contains(x.ok("GET", "/lockstep/unusable", ""), `"`+x.user+`"`)
	if listed && x.home {
		err := x.p.Call(x.t.Context(), "/spend/try", x.identity(x.gid("next"), "try"), x.record("next", 1, posting.Held).Branch.Payload)
		wantError(x.t, err, http.StatusInternalServerError, "altered outside Lockstep")
	}
	return listed
}

var (
	withoutBranch = credits{Free: 998, Spent: 2}
	withHold      = credits{Free: 898, Held: 100, Spent: 2}
	withPosting   = credits{Free: 898, Spent: 102}
)

// explore sends the branch twice, and returns what is wrong.
func (x *exploration) explore(goal posting.Goal, purpose posting.Purpose) string {
	x.prepare()
	before, r := x.balance(), x.record("g", 100, goal)
	err := x.send(r, purpose)
	after := x.balance()
	want := map[posting.Goal]credits{posting.Posted: withPosting, posting.Held: withHold, posting.Released: withoutBranch}[goal]
	if goal == posting.Held && x.stored == "posted" {
		want = withPosting
	}
	isOpposed := goal == posting.Released && x.stored == "posted" || goal != posting.Released && x.stored == "cancelled" && (purpose != posting.Overrule || goal != posting.Posted)
	ownLoss := x.stored != "nothing" && (x.lostEntry || x.lostRows)
	switch again := x.send(r, purpose); {
	case after != before && after != want, isOpposed && after != before && (!x.lostEntry || !x.lostRows):
		return fmt.Sprintf("the account went from %+v to %+v; error: %v", before, after, err)
	case x.balance() != after, err == nil && again != nil:
		return fmt.Sprintf("a repeat changed %+v to %+v; error: %v", after, x.balance(), again)
	case isOpposed && !ownLoss && err == nil && purpose != posting.Recover && (goal != posting.Held || inspects(purpose)): // A repeated try succeeds.
		return "the opposite outcome was not reported"
	case isOpposed:
	case !ownLoss && x.lostOthers < 2 && (err != nil || after != want):
		return fmt.Sprintf("the evidence suffices, but the account has %+v; error: %v", after, err)
	case err == nil && after != want && (inspects(purpose) || goal == posting.Released):
		return fmt.Sprintf("success was reported for %+v", after)
	case err == nil && after != want && goal == posting.Posted && !x.isStopped():
		return fmt.Sprintf("the account is in use with %+v", after)
	case (posting.ReasonOf(err) == posting.Unproven || err != nil && !ownLoss) && !x.isStopped():
		return "the account is unproven, and still in use"
	}
	return ""
}

func TestNoPurposePostsABranchTwiceOrReportsAFalseSuccess(t *testing.T) {
	type task struct {
		goal    posting.Goal
		purpose posting.Purpose
	}
	var tasks []task
	for purpose := posting.Replicate; purpose <= posting.Recover; purpose++ {
		tasks = append(tasks, task{posting.Posted, purpose})
	}
	for _, purpose := range []posting.Purpose{posting.Resend, posting.Repair, posting.Recover} {
		tasks = append(tasks, task{posting.Held, purpose})
	}
	for _, purpose := range []posting.Purpose{posting.Finish, posting.Repair, posting.Recover} {
		tasks = append(tasks, task{posting.Released, purpose})
	}
	for name, with := range map[string]func(*testing.T, func(*testing.T, *site, *site)){"barrier rows": withHistory, "outcome lines": withReplacedRows} {
		t.Run(name, func(t *testing.T) {
			with(t, func(t *testing.T, east, west *site) {
				count := 0
				for _, x := range startingPoints(east, west) {
					for _, task := range tasks {
						if task.goal == posting.Released && !x.home { // Only a home has cancels.
							continue
						}
						count++
						x.user = fmt.Sprintf("{%s}case%d", tagOf(annSlot), count)
						if wrong := x.explore(task.goal, task.purpose); wrong != "" {
							t.Errorf("%+v at home=%v, %s, lost entry=%v rows=%v others=%d phantom=%v: %s", task, x.home, x.stored, x.lostEntry, x.lostRows, x.lostOthers, x.hasPhantom, wrong)
						}
					}
				}
				t.Logf("explored %d cases", count)
			})
		})
	}
}

func startingPoints(east, west *site) (all []exploration) {
	for _, s := range []*site{east, west} {
		for _, stored := range []string{"nothing", "held", "posted", "cancelled"} {
			for lost := range 4 {
				for others := range 3 {
					all = append(all, exploration{site: s, home: s == east, stored: stored, lostEntry: lost&1 != 0, lostRows: lost&2 != 0, lostOthers: others})
				}
			}
			all = append(all, exploration{site: s, home: s == east, stored: stored, lostEntry: true, lostRows: true, hasPhantom: true})
		}
	}
	return slices.DeleteFunc(all, func(x exploration) bool {
		return x.stored == "nothing" && (x.lostEntry || x.lostRows) || x.stored == "cancelled" && !x.home
	})
}

// tagOf returns a hash tag of a slot.
func tagOf(slot int) string {
	for i := 0; ; i++ {
		if tag := fmt.Sprint(i); barrier.SlotOf("{"+tag+"}") == slot {
			return tag
		}
	}
}

func TestAnUnprovenAccountResumesWhenItsLastEntryIsRestored(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		x := &exploration{site: east, user: "{" + tagOf(annSlot) + "}bob", home: true, stored: "posted", lostEntry: true, lostRows: true, lostOthers: 1}
		x.prepare()
		branch := x.record("g", 100, posting.Posted)
		if err := x.send(branch, posting.Repair); posting.ReasonOf(err) != posting.Unproven || !x.isStopped() {
			t.Fatalf("with two lost entries: %v", err)
		}
		must(t, x.send(x.record("earlier0", 1, posting.Posted), posting.Repair))
		must(t, x.send(branch, posting.Repair))
		if x.isStopped() || x.balance() != withPosting {
			t.Errorf("the account has %+v, and is stopped: %v", x.balance(), x.isStopped())
		}
		x.run("next", 1, "try")
	})
}

// A count from an older snapshot, or one that missed the batch's own entries, would take a new posting for a lost one.
func TestConcurrentResentAppliesAllPost(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, _, west *site) {
		var all sync.WaitGroup
		for n := range 60 {
			all.Go(func() {
				var err error
				for range 200 { // An unknown outcome is repeated.
					call := west.identity(fmt.Sprint("g", n/2), "apply")
					call.Resent = true
					if err = west.p.Call(t.Context(), "/spend/apply", call, payload(1)); err == nil {
						return
					}
				}
				t.Error(err)
			})
		}
		all.Wait()
		west.want(970, 0, 30)
	})
}

func TestNoPurposeRepeatsACompactedBranch(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		for _, s := range []*site{east, west} {
			x := &exploration{site: s, user: "{" + tagOf(annSlot) + "}bob", home: s == east, stored: "posted"}
			x.prepare()
			s.age(450)
			must(t, s.compact(time.Minute))
			for purpose := posting.Replicate; purpose <= posting.Recover; purpose++ {
				for _, goal := range []posting.Goal{posting.Held, posting.Posted} {
					if err := x.send(x.record("g", 100, goal), purpose); err != nil || x.balance() != withPosting || s.count("lockstep_entry") > 0 {
						t.Errorf("purpose %d, goal %d, home=%v: the account has %+v; error: %v", purpose, goal, x.home, x.balance(), err)
					}
				}
			}
		}
	})
}

func TestAnEntryWithoutItsMoneyStopsItsAccountUntilTheRecordIsRebuilt(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		x := &exploration{site: east, user: "{" + tagOf(annSlot) + "}bob", home: true, stored: "nothing", lostOthers: 2}
		x.prepare()
		(&exploration{site: west, user: x.user, stored: "posted"}).prepare()
		repaired, resent := x.record("g", 100, posting.Posted), x.record("h", 10, posting.Posted)
		for _, r := range []posting.Record{repaired, x.record("earlier0", 1, posting.Posted), x.record("earlier1", 1, posting.Posted)} {
			if err := x.send(r, posting.Repair); posting.ReasonOf(err) != posting.Unproven || x.balance() != withoutBranch || !x.isStopped() {
				t.Fatalf("%s: the account has %+v; error: %v", r.Tx.Gid, x.balance(), err)
			}
		}
		if err := x.send(resent, posting.Resend); err == nil {
			t.Fatal("a resent posting was acknowledged without its money")
		}

		source := west.ok("POST", "/lockstep/mend", fmt.Sprintf(`{"do":"export","account":%q}`, x.user))
		east.exec("DELETE FROM lockstep_account WHERE id = ?", x.user)
		east.ok("POST", "/lockstep/mend", fmt.Sprintf(`{"do":"import","account":%q,"source":%s}`, x.user, source))
		must(t, x.send(repaired, posting.Repair))
		must(t, x.send(resent, posting.Resend))
		if want := (credits{Free: 888, Spent: 112}); x.isStopped() || x.balance() != want {
			t.Errorf("the account has %+v, and is stopped: %v", x.balance(), x.isStopped())
		}
	})
}

func TestACompactedBranchWithoutItsOutcomeStopsItsAccount(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		for _, s := range []*site{east, west} {
			x := &exploration{site: s, user: "{" + tagOf(annSlot) + "}bob", home: s == east, stored: "posted"}
			x.prepare()
			s.age(450)
			must(t, s.compact(time.Minute))
			id, lines := outcome.ID("credits", x.gid("g")), ""
			must(t, s.db.QueryRowContext(t.Context(), s.dialect.Q("SELECT branches FROM lockstep_outcome WHERE id = ?"), id).Scan(&lines))
			x.lose("g", true, true)
			for purpose := posting.Replicate; purpose <= posting.Recover; purpose++ {
				for _, goal := range []posting.Goal{posting.Held, posting.Posted} {
					if err := x.send(x.record("g", 100, goal), purpose); err == nil || x.balance() != withPosting || !x.isStopped() {
						t.Fatalf("purpose %d, goal %d, home=%v: the account has %+v; error: %v", purpose, goal, x.home, x.balance(), err)
					}
				}
			}
			young := x.record(x.nameInGroupOf(id), 0, posting.Posted)
			young.Tx.BegunAt += time.Hour.Milliseconds()
			must(t, x.send(young, posting.Resend))
			if !x.isStopped() {
				t.Fatal("another posting has resumed the account")
			}

			x.exec("INSERT INTO lockstep_outcome (id, branches) VALUES (?, ?)", id, lines)
			must(t, x.send(x.record("g", 100, posting.Posted), posting.Resend))
			x.run("next", 0, "try")
			if x.isStopped() || x.balance() != withPosting {
				t.Errorf("the account has %+v, and is stopped: %v", x.balance(), x.isStopped())
			}
		}
	})
}

// nameInGroupOf returns a transaction whose outcome shares its tally with the row id.
func (x *exploration) nameInGroupOf(id string) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint("other", i); outcome.ID("credits", x.gid(name))[0] == id[0] {
			return name
		}
	}
}

func TestACancelFailsWhileItsHoldMayBeAmongSeveralLostOnes(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		for i, lostRows := range []bool{false, true} {
			x := &exploration{site: east, user: fmt.Sprintf("{%s}bob%d", tagOf(annSlot), i), home: true, stored: "held"}
			x.prepare()
			x.run("h", 10, "try")
			x.exec("UPDATE lockstep_entry SET participant = 'backup' WHERE gid = ?", x.gid("h"))
			x.lose("g", true, lostRows)
			cancel := x.record("g", 100, posting.Released)
			for range 2 {
				if err := x.send(cancel, posting.Finish); err == nil {
					t.Fatalf("lost rows=%v: the cancel has succeeded, and the account has %+v", lostRows, x.balance())
				}
			}
			x.exec("UPDATE lockstep_entry SET participant = 'credits' WHERE gid = ?", x.gid("h"))
			must(t, x.send(cancel, posting.Finish))
			if x.run("h", 10, "cancel"); x.balance() != withoutBranch {
				t.Errorf("lost rows=%v: the account has %+v", lostRows, x.balance())
			}
		}
	})
}

func TestCleanedRowsLeaveAnAccountProvenOrStopped(t *testing.T) {
	withHistory(t, func(t *testing.T, east, _ *site) {
		for i, c := range []struct {
			exploration
			want      credits
			isStopped bool
		}{
			{exploration{stored: "nothing"}, withPosting, false},
			{exploration{stored: "posted"}, withPosting, false},
			{exploration{stored: "posted", lostEntry: true}, withPosting, false},
			{exploration{stored: "nothing", lostOthers: 2}, withoutBranch, true},
		} {
			x := &c.exploration
			x.site, x.home, x.user = east, true, fmt.Sprintf("{%s}case%d", tagOf(annSlot), i)
			x.gidTime = func(gid string) (int64, bool) { return 1, gid == x.gid("g") }
			x.start()
			x.prepare()
			x.lose("g", false, true)
			x.exec("UPDATE "+x.barrierTable("lockstep_fence")+" SET floor_ms = 1 WHERE slot = ?", barrier.SlotOf(x.gid("g")))
			if err := x.send(x.record("g", 100, posting.Posted), posting.Repair); x.stored == "nothing" && posting.ReasonOf(err) != posting.Cleaned {
				t.Errorf("case %d: a repair may have overridden a cancel; error: %v", i, err)
			}
			err := x.send(x.record("g", 100, posting.Posted), posting.Overrule)
			if (err != nil) != c.isStopped || x.isStopped() != c.isStopped || x.balance() != c.want {
				t.Errorf("case %d: the account has %+v, and is stopped: %v; error: %v", i, x.balance(), x.isStopped(), err)
			}
		}
	})
}

func TestACompactedCancelStillStopsAPosting(t *testing.T) {
	withHistory(t, func(t *testing.T, east, _ *site) {
		x := &exploration{site: east, user: "{" + tagOf(annSlot) + "}bob", home: true, stored: "cancelled"}
		x.prepare()
		east.age(450)
		must(t, east.compact(time.Minute))
		for _, purpose := range []posting.Purpose{posting.Repair, posting.Overrule} {
			if err := x.send(x.record("g", 100, posting.Posted), purpose); err == nil || x.balance() != withoutBranch {
				t.Errorf("purpose %d: the account has %+v; error: %v", purpose, x.balance(), err)
			}
		}
	})
}
