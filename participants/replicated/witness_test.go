package replicated_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// coordinator is a witness of one site's database.
type coordinator struct {
	*site
	claim storecheck.Claim
}

// register binds the site's database.
func (s *site) register(id string) *coordinator { return s.registerIn("", id) }

// registerIn binds it as a replicated one, unless region is empty.
func (s *site) registerIn(region, id string) *coordinator {
	c := &coordinator{s, storecheck.Claim{Position: storecheck.Position{ID: id, Generation: 1}}}
	c.store(storecheck.Request{Do: storecheck.DoBind, Identity: storecheck.Identity{ID: id, Generation: 1, Region: region}})
	return c
}

// send meets a challenge with what this coordinator knows.
func (c *coordinator) send(path string, body []byte, header http.Header) *httptest.ResponseRecorder {
	for attempt := 1; ; attempt++ {
		r, w := httptest.NewRequest("POST", path, strings.NewReader(string(body))), httptest.NewRecorder()
		for name, values := range header {
			r.Header[name] = values
		}
		r.Header.Set(storecheck.Header, c.claim.String())
		c.handler.ServeHTTP(w, r)
		answer, err := storecheck.ParseClaim(w.Header().Get(storecheck.Header))
		must(c.t, err)
		c.claim.Position = c.claim.Replace(c.claim.Position, answer.Position)
		if c.claim.Challenges = answer.Challenges; len(answer.Challenges) == 0 || attempt == 2 {
			return w
		}
	}
}

func (c *coordinator) store(request storecheck.Request) (report storecheck.Report) {
	c.t.Helper()
	body, err := json.Marshal(request)
	must(c.t, err)
	if w := c.send(storecheck.Path, body, nil); w.Code != http.StatusOK || json.Unmarshal(w.Body.Bytes(), &report) != nil {
		c.t.Fatalf("%s: %d %s", request.Do, w.Code, w.Body)
	}
	return report
}

func (c *coordinator) wantVerdict(cause storecheck.Cause) {
	c.t.Helper()
	got := c.store(storecheck.Request{Do: storecheck.DoCheck}).Problem
	if (got == nil) != (cause == "") || got != nil && got.Cause != cause {
		c.t.Fatalf("the verdict is %+v, want %q", got, cause)
	}
}

func (c *coordinator) branch(status int, gid string, amount int64, ops ...string) {
	c.t.Helper()
	for _, op := range ops {
		if w := c.callBranch("spend", op, gid, payload(amount)); w.Code != status {
			c.t.Fatalf("%s of %s: %d %s, want %d", op, gid, w.Code, w.Body, status)
		}
	}
}

func (c *coordinator) callBranch(name, op, gid string, body []byte) *httptest.ResponseRecorder {
	query := url.Values{"gid": {gid}, "branch_id": {"01"}, "trans_type": {"tcc"}, "op": {op}}
	header := http.Header{barrier.HeaderSlot: {strconv.Itoa(barrier.SlotOf(gid))}, barrier.HeaderEpoch: {"101"},
		barrier.HeaderAccountSlot: {strconv.Itoa(annSlot)}, barrier.HeaderAccountEpoch: {"101"}}
	return c.send("/"+name+"/"+op+"?"+query.Encode(), body, header)
}

// backUp copies the tables, and returns a function that restores them under the running process.
func (s *site) backUp(name string) (restore func()) {
	beside := "lockstep_"
	if s.schema != "" {
		beside = s.schema + ".lockstep_"
	}
	tables := []string{"credits", "lockstep_account", "lockstep_entry", "lockstep_slot", "lockstep_cursor", "lockstep_checkpoint", "lockstep_outcome",
		s.p.Barrier().Table(), beside + "touched", beside + "store"}
	for i, table := range tables {
		s.exec(fmt.Sprintf("CREATE TABLE %s_%d AS SELECT * FROM %s", name, i, table))
	}
	return func() {
		for i, table := range tables {
			s.exec("DELETE FROM " + table)
			s.exec(fmt.Sprintf("INSERT INTO %s SELECT * FROM %s_%d", table, name, i))
		}
	}
}

func (s *site) wantNoHome() {
	s.t.Helper()
	if _, home, err := s.accounts.Read(s.t.Context(), ann); home || err != nil && !errors.Is(err, barrier.ErrUntrusted) {
		s.t.Fatalf("the read reports home %t, %v", home, err)
	}
}

func TestADatabaseThatLostACommitTakesNoCall(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		c := east.register("east")
		c.branch(200, "first", 100, "try", "confirm")
		restore, uninformed := east.backUp("backup"), *c

		east.start()
		east.wantNoHome()
		wantError(t, east.ownTry("early", 1), 503, "no coordinator has checked")
		c.branch(200, "second", 900, "try", "confirm")
		c.wantVerdict("")

		restore()
		uninformed.branch(503, "again", 900, "try")
		uninformed.branch(503, "too much", 5000, "try") // It is not refused either.
		wantError(t, east.ownTry("own", 900), 503, "lacks commits")
		east.wantNoHome()
		east.fails("/lockstep/inspect", "[]", "lacks commits")

		east.start()
		c.branch(503, "again", 900, "try")
		c.wantVerdict(storecheck.Behind)

		// The mark outlasts the process and every witness.
		east.start()
		(&coordinator{east, storecheck.Claim{Position: storecheck.Position{ID: "east"}}}).branch(503, "again", 900, "try")
		east.want(900, 0, 100)
	})
}

func TestARepeatIsWitnessedLikeItsOriginal(t *testing.T) {
	t.Parallel()
	east := newSite(t, sqlite, true)
	east.open(1000)
	c := east.register("east")
	c.wantVerdict("")
	restore, lostAnswer := east.backUp("backup"), *c
	lostAnswer.branch(200, "g", 100, "try")
	east.start()
	c.branch(200, "g", 100, "try")
	restore()
	east.start()
	c.wantVerdict(storecheck.Behind)
}

func TestTwoCopiesThatHaveBothAnsweredAreBothStopped(t *testing.T) {
	t.Parallel()
	one, other := newSite(t, sqlite, true), newSite(t, sqlite, true)
	one.open(1000)
	other.open(1000)
	c := one.register("same")
	other.register("same").branch(200, "unrelated", 1, "cancel") // Both have made equally many commits.
	c.branch(200, "g", 1000, "try")
	c.site = other
	c.branch(503, "h", 1000, "try")
	c.site = one
	c.branch(503, "g", 1000, "confirm")
}

func TestAnEmptyOrForeignDatabaseIsRefusedAndNotMarked(t *testing.T) {
	t.Parallel()
	east, west, empty := newSite(t, sqlite, true), newSite(t, sqlite, true), newSite(t, sqlite, true)
	east.open(1000)
	own, c := east.register("east"), west.register("west")
	for at, cause := range map[*site]storecheck.Cause{empty: storecheck.Empty, east: storecheck.Foreign} {
		at.start()
		c.site = at
		c.branch(503, "g", 1, "try", "apply")
		c.wantVerdict(cause)
		at.wantNoHome()
		at.fails("/lockstep/repair", "{}", "its database is") // The CLI sends no claim.
	}
	east.start()
	own.branch(200, "g", 1, "try")
}

func TestAnOlderCoordinatorUsesARegisteredDatabase(t *testing.T) {
	t.Parallel()
	east := newSite(t, sqlite, true)
	east.open(1000)
	east.register("east")
	east.start()
	east.do("g", 100, "try", "confirm")
	must(t, east.ownTry("own", 1))
	if _, home, err := east.accounts.Read(t.Context(), ann); !home || err != nil {
		t.Errorf("the read reports home %t, %v", home, err)
	}
}

// recoverFrom takes the steps that need no journal, and returns the accounts that it has blocked.
func (c *coordinator) recoverFrom(source *site, during func()) map[string]history.Difference {
	c.t.Helper()
	identity := storecheck.Identity{ID: c.claim.ID, Generation: c.claim.Generation + 1}
	c.claim.Position = storecheck.Position{ID: identity.ID, Generation: identity.Generation}
	c.store(storecheck.Request{Do: storecheck.DoBegin, Identity: identity})
	c.wantVerdict(storecheck.Recovering)
	during()
	c.claim.Recovery = true
	copying := history.CatchUp{SourceRegion: "peer", Source: source.history, Target: func(_ context.Context, path string, body []byte) ([]byte, error) {
		w := c.send(path, body, nil)
		if w.Code != http.StatusOK {
			return nil, fmt.Errorf("%d %s", w.Code, w.Body)
		}
		return w.Body.Bytes(), nil
	}}
	var blocked map[string]history.Difference
	for range 2 { // A resumed recovery repeats the step.
		var err error
		blocked, err = copying.Restore(c.t.Context(), []int{annSlot}, func(string) {})
		must(c.t, err)
	}
	c.store(storecheck.Request{Do: storecheck.DoFinish, Identity: identity})
	c.claim.Recovery = false
	c.wantVerdict("")
	return blocked
}

func TestARestoredHomeTakesBackPostingsThatAreAlreadyCompacted(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		c := east.register("east")
		pay := func(gid string, amount int64) {
			c.branch(200, gid, amount, "try", "confirm")
			west.do(gid, amount, "apply")
		}
		pay("in the backup", 1)
		c.branch(200, "held in the backup", 2, "try")
		c.branch(200, "still held", 4, "try")
		restore := east.backUp("backup")
		pay("held in the backup", 2)
		pay("compacted", 8)
		must(t, west.compact(time.Minute))
		pay("recent", 16)
		c.branch(200, "lost hold", 32, "try")
		restore()

		blocked := c.recoverFrom(west, func() {
			c.branch(503, "new", 1, "try")
			c.branch(503, "lost hold", 32, "confirm")
			east.wantNoHome()
		})
		if len(blocked) > 0 {
			t.Errorf("blocked: %v", blocked)
		}
		east.want(969, 4, 27)
		c.branch(409, "compacted", 8, "try")
		for gid, amount := range map[string]int64{"in the backup": 1, "held in the backup": 2, "compacted": 8, "recent": 16} {
			c.branch(200, gid, amount, "apply")
		}
		c.branch(200, "still held", 4, "confirm")
		west.do("still held", 4, "apply")
		east.want(969, 0, 31)
		must(t, byDigest(east, west).Prepare(t.Context(), []int{annSlot}))
	})
}

func TestAnAccountThatCannotBeRestoredIsBlockedAndListed(t *testing.T) {
	t.Parallel()
	east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
	for _, s := range []*site{east, west} {
		s.open(1000)
		s.enable()
	}
	c := east.register("east")
	c.wantVerdict("")
	restore := east.backUp("backup")
	c.branch(200, "g", 900, "try", "confirm")
	west.do("g", 900, "apply")
	west.exec("DELETE FROM lockstep_entry")
	restore()
	if blocked := c.recoverFrom(west, func() {}); !strings.Contains(blocked[ann].Cause, "in the other region") {
		t.Errorf("blocked: %v", blocked)
	}
	c.branch(425, "again", 900, "try")
}
