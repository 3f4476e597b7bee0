package books_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend/books"
)

// What was asked for before the first day that is compared may stand in the file of the day before, which nobody has loaded: a person's.
func TestWhatTheDayBeforeTheFirstMayHaveIsNotReversed(t *testing.T) {
	w := onSQLite(t)
	w.pay(on(19, "22:00:01"), "1", 100) // the channel has it at 21:59:59
	w.c.phase = 0
	lost := w.pay(on(19, "15:00:00"), "2", 200)
	w.now = noon
	w.c.knows[lost.Gid], w.c.phase = commit, commit
	if _, err := w.s.Ask(t.Context(), lost.ID); err != nil {
		t.Fatal(err)
	}
	w.pay(noon, "3", 300)
	w.day(20, w.known())
	w.want(20, map[string]string{"1": "long/open", "2": "long/open", "3": "long/ended"})
	w.refunded(map[string]int64{"1": 0, "2": 0, "3": 300})
	w.pay(on(20, "22:00:01"), "4", 400) // of the second day the file before is known
	w.day(21)
	w.want(21, map[string]string{"4": "long/ended"})
}

// An order that the channel has as paid and, after that, as failed was taken back there, in the same file or in a later one. One that
// failed first was tried again.
func TestWhatTheChannelTakesBackIsFound(t *testing.T) {
	w := onSQLite(t)
	for _, no := range []string{"1", "2", "3"} {
		w.pay(noon, no, 100)
	}
	later := on(20, "13:00:00")
	r := w.day(20, line("1", 100, "SUCCESS", noon), line("1", 100, "FAIL", later),
		line("2", 100, "FAIL", noon), line("2", 100, "SUCCESS", later), line("3", 100, "SUCCESS", noon), line("4", 100, "FAIL", noon))
	w.want(20, map[string]string{"1": "taken-back/open"})
	if r.Matched != 2 {
		t.Errorf("%+v", r)
	}
	w.day(21, line("3", 100, "FAIL", on(21, "09:00:00")), line("2", 100, "FAIL", noon), line("5", 100, "FAIL", noon))
	w.want(21, map[string]string{"3": "taken-back/open"})
	for _, f := range w.cases() {
		if dayend.Bookable(&f) == nil {
			t.Errorf("what failed at the channel can be booked: %+v", f)
		}
	}
	w.refunded(map[string]int64{"1": 0, "2": 0, "3": 0})
}

// What the channel takes back of an order that we lack, or have not decided, is a case too: it is neither booked nor reversed by itself.
func TestWhatTheChannelTakesBackBeforeItIsPaidHere(t *testing.T) {
	w := onSQLite(t)
	w.c.phase = 0
	lost := w.pay(noon, "1", 100)
	w.c.phase = commit
	w.pay(on(20, "22:00:01"), "2", 200) // the channel has it at 21:59:50, and as failed, without a time, on the day after
	near := on(20, "21:59:50")
	w.day(20, line("1", 100, "SUCCESS", noon), line("1", 100, "FAIL", noon.Add(5*time.Second)), line("2", 200, "SUCCESS", near), line("3", 300, "SUCCESS", noon))
	w.want(20, map[string]string{"1": "taken-back/open", "3": "short/open"})
	w.now = on(21, "12:00:00")
	w.c.knows[lost.Gid] = commit
	if _, err := w.s.Ask(t.Context(), lost.ID); err != nil {
		t.Fatal(err)
	}
	w.day(21, w.known(), "m,2,,2.00,CNY,FAIL,", line("3", 300, "FAIL", on(21, "09:00:00")))
	got := w.found(21)
	if got["1"] != "long/open" || got["2"] != "taken-back/open" || got["3"] != "taken-back/open" {
		t.Errorf("%v", got)
	}
	w.refunded(map[string]int64{"1": 0, "2": 0})
	for _, f := range w.cases() {
		if f.Class != dayend.Short {
			continue
		}
		if _, err := w.b.MayBook(t.Context(), f.ID, "ann", "the receipt is there"); !errors.As(err, new(*dayend.Conflict)) || !strings.Contains(err.Error(), "(taken-back)") {
			t.Errorf("what the channel removed may be booked: %v", err)
		}
	}
}

// Two days may have the same sums, and then their files are the same to the byte.
func TestTwoDaysOfTheSameSumsAreBothCompared(t *testing.T) {
	w := onSQLite(t)
	l, db, transfer := book(t, &w.now)
	m, err := channelfile.LoadMapping("../../../../deploy/example/recon-funds.yaml")
	if err != nil {
		t.Fatal(err)
	}
	ours := &books.Sums{DB: db, Ledger: l, Accounts: []string{"b"}}
	for _, day := range []int{20, 21} {
		w.now = on(day, "12:00:00")
		if err := transfer(w.now.String(), "", 700); err != nil {
			t.Fatal(err)
		}
		if r := w.funds(m, ours, day, "7.00"); r.Matched != 1 || r.Differences() != 0 {
			t.Errorf("%+v", r)
		}
	}
}
