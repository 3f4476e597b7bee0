package replicated_test

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// cards fill more than two pages.
const cards = 2100

// card alternates the case, so that collations disagree about the order.
func card(i int) string { return fmt.Sprintf("%card-%07d", "cC"[i%2], i) }

// insertMany runs an INSERT with n tuples.
func (s *site) insertMany(into string, n int, tuple func(i int) string) {
	tuples := make([]string, n)
	for i := range tuples {
		tuples[i] = tuple(i)
	}
	s.exec("INSERT INTO " + into + " VALUES " + strings.Join(tuples, ", "))
}

// addCards adds rows that are not open, and gives ann the posting that paidJournal expects.
func (s *site) addCards() {
	s.open(1000)
	s.do("paid", 100, "apply")
	s.insertMany("credits", cards, func(i int) string { return fmt.Sprintf("('%s', 5, 0, 0, '')", card(i)) })
}

// limitAnswers cuts off each answer after some bytes, as the reconciler does after 64 MiB.
func (s *site) limitAnswers(limit int) {
	next := s.handler
	s.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := httptest.NewRecorder()
		next.ServeHTTP(answer, r)
		w.WriteHeader(answer.Code)
		if _, err := w.Write(answer.Body.Next(limit)); err != nil {
			s.t.Error(err)
		}
	})
}

func (s scanner) detect(since int64) *reconcile.Report {
	s.t.Helper()
	rep, err := s.r.Detect(s.t.Context(), since, math.MaxInt64/2)
	must(s.t, err)
	return rep
}

func (s scanner) wantFindings(found []reconcile.Finding, want ...string) {
	s.t.Helper()
	var got []string
	for _, f := range found {
		got = append(got, f.Region+" "+f.Account+f.Gid)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		s.t.Fatalf("%d findings, starting with %q; want %q", len(got), got[:min(len(got), 10)], want)
	}
}

func TestScansReadLargeTablesInPages(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		for _, at := range []*site{east, west} {
			at.addCards()
			_, err := at.accounts.AdoptRows(t.Context(), nil)
			must(t, err)
			at.exec("UPDATE lockstep_definition SET pending = 0")
		}
		const limit = 150_000
		var whole struct{ Accounts map[string]any }
		answer := east.ok("GET", "/lockstep/check", "")
		must(t, json.Unmarshal([]byte(answer), &whole))
		if len(answer) <= limit || len(whole.Accounts) != cards+1 {
			t.Fatalf("an older reconciler gets %d accounts in %d bytes", len(whole.Accounts), len(answer))
		}
		east.limitAnswers(limit)
		west.limitAnswers(limit)
		s := newScanner(t, nil, east, west)
		last := card(cards - 2)
		east.exec("DELETE FROM credits WHERE id = ?", last)
		east.exec("UPDATE credits SET free = 6 WHERE id = ?", ann)
		west.exec("INSERT INTO credits VALUES ('stray', 1, 0, 0, '')")
		west.exec("DELETE FROM credits WHERE id = ?", card(1001))
		west.exec("DELETE FROM lockstep_account WHERE id = ?", card(1001))
		s.wantFindings(s.scan(), "east "+last, "east "+ann, "west stray", "west "+card(1001))

		s.r.Incremental = true
		rep := s.detect(1)
		s.wantFindings(rep.Findings, "east "+ann)
		if rep.Accounts != 1 {
			t.Errorf("an incremental scan compared %d accounts, but only one has entries", rep.Accounts)
		}
		for _, query := range []string{"", fmt.Sprint("?sample=true&only=", barrier.SlotOf(last))} {
			if got := east.ok("GET", "/lockstep/unusable"+query, ""); !strings.Contains(got, last) {
				t.Errorf("unusable%s does not name %s: %s", query, last, got)
			}
		}
		west.start()
		west.exec("UPDATE lockstep_account SET checksum = 0")
		if n := strings.Count(west.ok("GET", "/lockstep/unusable?sample=true", ""), "altered"); n < 1000 || n > 2000 {
			t.Errorf("a sample read %d accounts, want one or two pages", n)
		}
	})
}

func TestIncrementalReadsSkipHistory(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		east.do("paid", 100, "try", "confirm")
		east.exec("UPDATE lockstep_entry SET amount = 7")
		for _, shallow := range []bool{false, true} {
			got := east.ok("POST", "/lockstep/check", fmt.Sprintf(`{"accounts":[%q],"shallow":%t}`, ann, shallow))
			if strings.Contains(got, "damaged") == shallow {
				t.Errorf("shallow=%t: %s", shallow, got)
			}
		}

		table := east.p.Barrier().Table()
		for _, age := range []string{"old", "new"} {
			east.insertMany(table+" (trans_type, gid, branch_id, op, barrier_id, reason)", 1200, func(i int) string {
				return fmt.Sprintf("('tcc', '%s%d', '01', 'try', '01', 'fence')", age, i)
			})
		}
		written := "'2020-01-01 00:00:00'"
		if east.dialect.Dialect == barrier.PostgreSQL {
			written = "NULL" // As older releases left it.
		}
		east.exec("UPDATE " + table + " SET create_time = " + written + " WHERE gid NOT LIKE 'new%'")
		east.exec("UPDATE " + table + " SET reason = 'wrong' WHERE gid IN ('old0', 'new0')")
		got := east.ok("GET", fmt.Sprint("/lockstep/audit?since=0&changed_since=", time.Now().Add(-time.Hour).UnixMilli()), "")
		if strings.Contains(got, "old0") || !strings.Contains(got, "new0") || !strings.Contains(east.ok("GET", "/lockstep/audit?since=0", ""), "old0") {
			t.Errorf("only a full audit must read old rows, and every audit new ones: %s", got[len(got)-200:])
		}
	})
}

func TestAListQueryWithNumericIDsIsPaged(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, _, west *site) {
		west.exec("CREATE TABLE numbered (number bigint PRIMARY KEY)")
		west.insertMany("numbered", cards, func(i int) string { return fmt.Sprintf("(%d)", i) })
		table := west.table()
		table.ListQuery = "SELECT number FROM numbered ORDER BY number DESC;"
		p := branch.New(west.p.Barrier(), branch.Options{})
		t.Cleanup(p.Close)
		_, err := replicated.New(t.Context(), p, table)
		must(t, err)
		west.handler = p.Handler()
		if n := strings.Count(west.ok("GET", "/lockstep/check", ""), "unopened"); n != cards {
			t.Errorf("%d rows were listed, want %d", n, cards)
		}
	})
}

func TestABusyAccountEndsItsPage(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		east.insertMany("credits", 3, func(i int) string { return fmt.Sprintf("('card%d', 5, 0, 0, '')", i) })
		_, err := east.accounts.AdoptRows(t.Context(), nil)
		must(t, err)
		east.insertMany("lockstep_entry", 10_001, func(i int) string {
			return fmt.Sprintf("('credits', 'g%d', '1', 'card1', 1, '', false, '', '', 'posted', 0, 0, 0)", i)
		})
		var pages []string
		for cursor := ""; len(pages) == 0 || cursor != ""; {
			var page struct {
				IDs  []string
				Next string
			}
			must(t, json.Unmarshal([]byte(east.ok("POST", "/lockstep/check", fmt.Sprintf(`{"cursor":%q}`, cursor))), &page))
			pages = append(pages, strings.Join(page.IDs, " "))
			cursor = page.Next
		}
		if !slices.Equal(pages, []string{ann + " card0 card1", "card2"}) {
			t.Errorf("the pages are %q", pages)
		}
	})
}
