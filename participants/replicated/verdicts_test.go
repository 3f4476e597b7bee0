package replicated_test

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/posting"
)

// This file sends one branch from every sender to every kind of account, and compares the results with testdata/verdicts.txt.
//
// A line of that file has a sender, what is stored of the branch, the kind of account, and a result for each state of the cache.
// A result says how often the account has the branch's money, what else is notable, and how many statements SQLite has run.

var recordVerdicts = flag.Bool("record-verdicts", false, "rewrite the results in testdata from a run on SQLite without -short")

const verdictsFile = "testdata/verdicts.txt"

// deliver sends one call, and repeats it while the account's history is being read.
func (x *exploration) deliver(name string, amount int64, op string, change func(*barrier.Call)) error {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		call := x.identity(x.gid(name), op)
		change(call)
		err := x.p.Call(x.t.Context(), "/spend/"+op, call, fmt.Appendf(nil, `{"User":%q,"Amount":%d}`, x.user, amount))
		if err == nil || branch.Status(err) != http.StatusTooEarly || time.Now().After(deadline) {
			return err
		}
	}
}

// sender is a series of calls. Each is an operation followed by its marks; see trial.send.
type sender struct {
	name      string
	calls     []string
	toReplica bool
	// looksNew means that nothing distinguishes the calls from those of a new transaction.
	looksNew bool
	// slotHasMoved means that the transaction's slot is not in its first epoch.
	slotHasMoved bool
}

var everySender = []sender{
	{name: "a payment", calls: []string{"try", "confirm label"}},
	{name: "a client's payment", calls: []string{"try client", "confirm label"}},
	{name: "a retried confirm", calls: []string{"try client", "confirm label rerun"}},
	{name: "a second run", calls: []string{"try rerun", "confirm later rerun"}},
	{name: "a client's second run", calls: []string{"try client", "confirm later rerun"}},
	{name: "an unmarked second run", calls: []string{"try", "confirm later"}, looksNew: true},
	{name: "an older coordinator", calls: []string{"try", "confirm"}, slotHasMoved: true},
	{name: "an older coordinator's client", calls: []string{"try client", "confirm"}},
	{name: "a takeover", calls: []string{"hold label resent", "apply label resent"}},
	{name: "a settlement", calls: []string{"try client", "settle"}},
	{name: "an echo", calls: []string{"apply label"}},
	{name: "a repair", calls: []string{"apply label repair"}},
	{name: "an older repair", calls: []string{"apply"}},
	{name: "a restored hold", calls: []string{"restore-try"}},
	{name: "a restored posting", calls: []string{"restore-confirm"}},
	{name: "a first delivery", calls: []string{"apply label"}, toReplica: true},
	{name: "a resent delivery", calls: []string{"apply later resent"}, toReplica: true},
	{name: "an older delivery", calls: []string{"apply"}, toReplica: true},
	{name: "a replica's repair", calls: []string{"apply label repair"}, toReplica: true},
}

// past is what has happened to the branch and its account before the calls.
type past struct {
	name                           string
	isHeld, isPosted, isCompacted  bool
	lostEntry, lostRows, isAltered bool
	lostOthers                     int
}

var everyPast = []past{
	{name: "new"},
	{name: "new, one other lost", lostOthers: 1},
	{name: "new, two others lost", lostOthers: 2},
	{name: "held, entry lost", isHeld: true, lostEntry: true},
	{name: "posted", isPosted: true},
	{name: "posted, entry lost", isPosted: true, lostEntry: true},
	{name: "posted, all lost", isPosted: true, lostEntry: true, lostRows: true},
	{name: "posted, all and another lost", isPosted: true, lostEntry: true, lostRows: true, lostOthers: 1},
	{name: "posted, entry altered, rest lost", isPosted: true, isAltered: true, lostRows: true},
	{name: "compacted", isPosted: true, isCompacted: true},
	{name: "compacted, all lost", isPosted: true, isCompacted: true, lostRows: true},
}

// accountKind is the size of the account, and the place of the branch's label among its postings.
type accountKind struct {
	name                       string
	isLarge, readsInBackground bool
	hasCompacted, checksEvery  bool
	// isOvertaken means that the account has posted a later transaction. isOld means that the branch began before the compaction's cutoff.
	isOvertaken, isOld bool
}

const noLimit = 100_000_000

// smallLimit is the first argument of SetReadLimits.
func (k accountKind) smallLimit() int64 {
	if k.isLarge {
		return 0
	}
	return 100
}

var everyKind = []accountKind{
	{name: "small"},
	{name: "small, overtaken", isOvertaken: true},
	{name: "large", isLarge: true},
	{name: "large, overtaken", isLarge: true, isOvertaken: true},
	{name: "huge, overtaken", isLarge: true, readsInBackground: true, isOvertaken: true},
	{name: "large, checks every posting", isLarge: true, checksEvery: true},
	{name: "compacted", hasCompacted: true},
	{name: "compacted, overtaken", hasCompacted: true, isOvertaken: true},
	{name: "compacted, old", hasCompacted: true, isOld: true},
	{name: "huge, compacted, old", isLarge: true, readsInBackground: true, hasCompacted: true, isOld: true},
}

// A cold process knows nothing. A warm one has made every posting and has read the history. A stale one has missed the last postings.
var everyCache = []string{"cold", "warm", "stale"}

// cutoffAhead puts the compaction's cutoff between the present and the labels of the branches that are not old.
const cutoffAhead = 30 * time.Minute

// region is one database with two processes.
type region struct {
	own, other *site
	isHome     bool
	// statements is nil unless the database is SQLite.
	statements *statementTally
	// group is the id of a compacted outcome. Every explored branch is in its group, so no result depends on an earlier trial.
	group  string
	trials int
}

func newRegion(t *testing.T, create database, isHome bool) *region {
	r := &region{own: newSite(t, create, isHome), isHome: isHome}
	if r.own.dialect.Dialect == barrier.SQLite {
		r.statements = r.own.countStatements()
	}
	r.own.enable()
	r.own.switchToFormat4()
	x := &exploration{site: r.own, user: "{" + tagOf(annSlot) + "}first", home: isHome, stored: "posted"}
	x.prepare()
	x.age(450)
	must(t, x.compact(cutoffAhead))
	r.group = outcome.ID("credits", x.gid("g"))
	other := *r.own
	other.start()
	r.other = &other
	for _, hasMoved := range []bool{false, true} { // The first call of a slot takes further statements.
		r.explore(sender{slotHasMoved: hasMoved}, past{isPosted: true}, accountKind{}, "warm")
	}
	return r
}

// trial is one account with one explored branch, which debits 100. Every other posting debits 1.
type trial struct {
	*exploration
	name         string
	label, epoch int64
}

func (r *region) newTrial(s sender, kind accountKind) trial {
	r.trials++
	x := &exploration{site: r.own, user: fmt.Sprintf("{%s}case%d-", tagOf(annSlot), r.trials), home: r.isHome}
	begun := time.Now().Add(2 * cutoffAhead)
	if kind.isOld {
		begun = time.Now().Add(-time.Second)
	}
	for _, process := range []*site{r.own, r.other} {
		process.accounts.ForgetAll()
		process.accounts.SetReadLimits(kind.smallLimit(), noLimit, noLimit)
		process.accounts.SetCheckEveryPosting(kind.checksEvery)
	}
	must(x.t, x.accounts.Open(x.t.Context(), x.user, credits{Free: 1000}))
	c := trial{exploration: x, label: begun.UnixMilli(), epoch: 101}
	if s.slotHasMoved {
		c.epoch = 202
	}
	for i := 0; c.name == "" || outcome.ID("credits", x.gid(c.name))[0] != r.group[0]; i++ {
		c.name = fmt.Sprintf("{%d}%d", c.epoch, i) // The tag gives each epoch its own slot.
	}
	return c
}

// otherTag puts the other transactions in the slot of epoch 101.
const otherTag = "{101}"

// postOther posts a transaction that began some time after the explored one.
func (c trial) postOther(name string, after time.Duration, isResent bool) {
	must(c.t, c.deliver(otherTag+name, 1, "apply", func(call *barrier.Call) {
		call.BegunMillis, call.Resent = c.label+after.Milliseconds(), isResent
	}))
}

func (c trial) send(text string) error {
	op, marks, _ := strings.Cut(text, " ")
	r := c.record(c.name, 100, posting.Posted)
	if restored, isRestore := strings.CutPrefix(op, "restore-"); isRestore {
		body, err := json.Marshal(branch.Restore{BranchKey: barrier.BranchKey{Gid: c.gid(c.name), Branch: "01"},
			Op: restored, What: branch.RestoreEffect, Path: "/spend/confirm", Payload: r.Branch.Payload})
		must(c.t, err)
		if w := c.request("POST", "/lockstep/restore", string(body)); w.Code != http.StatusOK {
			return errors.New(w.Body.String())
		}
		return nil
	}
	if op == "settle" {
		r.Apply, r.Branch.Confirm = "", "http://site/lockstep/settle"
		return c.exploration.send(r, posting.Finish)
	}
	has := func(mark string) bool { return strings.Contains(marks, mark) }
	return c.deliver(c.name, 100, op, func(call *barrier.Call) {
		call.Fence.Epoch = c.epoch
		call.Rerun, call.Resent, call.Repair = has("rerun"), has("resent"), has("repair")
		switch {
		case has("label"):
			call.BegunMillis = c.label
		case has("later"):
			call.BegunMillis = c.label + (4 * cutoffAhead).Milliseconds()
		case has("client"):
			byClient(call)
		}
	})
}

// prepare builds the past. The returned function restores the lost outcome, which would affect later trials.
func (c trial) prepare(r *region, p past, kind accountKind, cache string) (restore func()) {
	fold := func() { must(c.t, c.accounts.FoldPostings(c.t.Context(), c.user)) }
	if kind.hasCompacted {
		c.postOther("folded", -4*time.Second, false)
		fold()
	}
	c.postOther("earlier0", -3*time.Second, false)
	c.postOther("earlier1", -2*time.Second, cache != "cold") // A resent apply reads the history.
	last := c
	if cache == "stale" {
		last.exploration = &exploration{site: r.other, user: c.user, home: c.home}
		last.postOther("unseen", -time.Second, false)
	}
	switch {
	case p.isHeld && c.home:
		must(c.t, last.send("try"))
	case p.isHeld:
		must(c.t, last.send("hold label resent"))
	case p.isPosted && c.home:
		must(c.t, last.send("try"))
		must(c.t, last.send("confirm label"))
	case p.isPosted:
		must(c.t, last.send("apply label"))
	}
	if kind.isOvertaken {
		last.postOther("later", time.Second, false)
	}
	restore = func() {}
	if p.isCompacted {
		fold()
	}
	if p.isCompacted && p.lostRows {
		id, lines := outcome.ID("credits", c.gid(c.name)), ""
		must(c.t, c.db.QueryRowContext(c.t.Context(), c.dialect.Q("SELECT branches FROM lockstep_outcome WHERE id = ?"), id).Scan(&lines))
		restore = func() {
			c.lose(c.name, false, true)
			c.exec("INSERT INTO lockstep_outcome (id, branches) VALUES (?, ?)", id, lines)
		}
	}
	c.lose(c.name, p.lostEntry, p.lostRows)
	if p.isAltered {
		c.exec("UPDATE lockstep_entry SET amount = 7 WHERE gid = ?", c.gid(c.name))
	}
	for i := range p.lostOthers {
		c.lose(fmt.Sprint(otherTag, "earlier", i), true, true)
	}
	c.accounts.ForgetCounts() // An earlier posting may have counted the same group by chance.
	if cache == "cold" {
		c.accounts.ForgetAll()
	}
	if kind.readsInBackground {
		c.accounts.SetReadLimits(kind.smallLimit(), 0, noLimit)
	}
	return restore
}

// describe returns how often the account has the branch's money, and what else is notable.
func (x *exploration) describe(name string, err error) string {
	balance := x.balance()
	text := []string{"unposted", "once", "TWICE"}[balance.Spent/100]
	isUnverified, stateErr := x.accounts.IsUnverified(x.t.Context(), x.user)
	must(x.t, stateErr)
	hasEntry := x.count(fmt.Sprintf("lockstep_entry WHERE participant = 'credits' AND gid = '%s' AND state = 'posted' AND amount = 100", x.gid(name))) > 0
	for _, note := range []struct {
		word    string
		applies bool
	}{{"entry", hasEntry}, {fmt.Sprint("held", balance.Held), balance.Held != 0}, {"fails", err != nil}, {"stopped", isUnverified}} {
		if note.applies {
			text += "+" + note.word
		}
	}
	return text
}

// explore returns the result of one trial.
func (r *region) explore(s sender, p past, kind accountKind, cache string) string {
	c := r.newTrial(s, kind)
	defer c.prepare(r, p, kind, cache)()
	isCounted := r.statements != nil && !kind.readsInBackground // A deferred call is repeated any number of times.
	if isCounted {
		r.statements.Store(0)
	}
	var err error
	for i := 0; i < len(s.calls) && err == nil; i++ {
		err = c.send(s.calls[i])
	}
	cost := ""
	if isCounted {
		cost = fmt.Sprint("/", r.statements.Load())
	}
	return c.describe(c.name, err) + cost
}

// mayPostTwice has the limits that docs/reference/replicated-sdk.md states. Each needs all rows of the branch deleted by SQL.
func mayPostTwice(s sender, p past, kind accountKind) bool {
	isChecked := kind.checksEvery || !kind.isLarge && !kind.hasCompacted
	hasNewLabel := strings.Contains(s.calls[len(s.calls)-1], "later")
	isUnnoticed := s.looksNew && !isChecked
	hasUncountedGroup := p.isCompacted && hasNewLabel
	return p.lostRows && (isUnnoticed || hasUncountedGroup)
}

// readResults returns the results of a file by the text before them.
func readResults(t *testing.T, path string) map[string][]string {
	text, err := os.ReadFile(path)
	must(t, err)
	results := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		key, cells, _ := strings.Cut(line, ": ")
		results[key] = strings.Fields(cells)
	}
	return results
}

// isSampled selects about one in every few trials, and always the same ones.
func isSampled(key string, every uint32) bool { return crc32.ChecksumIEEE([]byte(key))%every == 0 }

// sampleOf returns of how many trials a database runs one.
func sampleOf(databaseName string) uint32 {
	switch {
	case !testing.Short() && databaseName == "SQLite":
		return 1
	case !testing.Short():
		return 5
	}
	return map[string]uint32{"SQLite": 7, "PostgreSQL": 23, "MySQL": 61}[databaseName]
}

func TestEverySenderGetsItsRecordedVerdict(t *testing.T) {
	t.Parallel()
	for name, create := range databases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			regions := map[bool]*region{false: newRegion(t, create, true), true: newRegion(t, create, false)}
			recorded := readResults(t, verdictsFile)
			var lines []string
			for _, s := range everySender {
				for _, p := range everyPast {
					for _, kind := range everyKind {
						if p.isCompacted && !kind.isOld {
							continue
						}
						key := strings.Join([]string{s.name, p.name, kind.name}, " | ")
						results := regions[s.toReplica].exploreCaches(key, s, p, kind, sampleOf(name))
						lines = append(lines, key+": "+strings.Join(results, " ")+"\n")
						if !*recordVerdicts {
							compareResults(t, key, results, recorded[key])
						}
					}
				}
			}
			t.Logf("ran %d trials", regions[false].trials+regions[true].trials)
			if *recordVerdicts && name == "SQLite" && !testing.Short() {
				must(t, os.WriteFile(verdictsFile, []byte(strings.Join(lines, "")), 0o644))
			}
		})
	}
}

// exploreCaches returns a result for each of everyCache. It is empty for a trial that the sample leaves out.
func (r *region) exploreCaches(key string, s sender, p past, kind accountKind, sample uint32) []string {
	results := make([]string, len(everyCache))
	for i, cache := range everyCache {
		if isSampled(key+cache, sample) {
			results[i] = r.explore(s, p, kind, cache)
		}
	}
	isTwice := slices.ContainsFunc(results, func(result string) bool { return strings.HasPrefix(result, "TWICE") })
	if isTwice && !mayPostTwice(s, p, kind) {
		r.own.t.Errorf("%s: the branch is posted twice: %v", key, results)
	}
	return results
}

func compareResults(t *testing.T, key string, results, recorded []string) {
	if len(recorded) != len(results) {
		t.Errorf("%s: %d results are recorded; run the test with -record-verdicts", key, len(recorded))
		return
	}
	for i, got := range results {
		want := recorded[i]
		if !strings.Contains(got, "/") {
			want, _, _ = strings.Cut(want, "/")
		}
		if got != "" && got != want {
			t.Errorf("%s, %s cache: got %s, want %s", key, everyCache[i], got, want)
		}
	}
}
