package books_test

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

func (w *world) amend(path string) []dayend.Finding {
	w.t.Helper()
	list, err := w.b.Amend(w.t.Context(), w.m, path, "ann", "the channel sent it anew", false)
	if err != nil {
		w.t.Fatal(err)
	}
	return list
}

// A channel's new file of a day that was compared: each order that it has otherwise is a case, and what the channel has now is not reversed.
func TestAChannelsNewFileOfAComparedDay(t *testing.T) { theNewFile(onSQLite(t)) }

func theNewFile(w *world) {
	t := w.t
	for _, no := range []string{"1", "2", "3", "4"} {
		w.pay(noon, no, 100)
	}
	w.pay(on(20, "21:50:00"), "5", 500)
	w.pay(on(20, "22:30:00"), "6", 600)
	paid := func(no string) string { return line(no, 100, "SUCCESS", noon) }
	w.day(20, paid("1"), paid("2"), line("7", 700, "SUCCESS", noon), "nonsense")
	w.want(20, map[string]string{"3": "long/due", "4": "long/due", "7": "short/open", " line 6": "bad-line/open"}) // held by the bad line
	w.now = on(21, "09:00:00")
	near := on(20, "21:50:00")
	again := []string{line("1", 101, "SUCCESS", noon), paid("3"), line("7", 200, "SUCCESS", noon), line("5", 500, "SUCCESS", near), line("6", 600, "SUCCESS", near), line("8", 800, "SUCCESS", noon), line("8", 800, "SUCCESS", noon)}
	if list := w.amend(w.file(20, again...)); len(list) != 7 {
		t.Errorf("%+v", list)
	}
	got := w.found(20)
	for no, class := range map[string]string{"1": "corrected/open", "2": "taken-back/open", "5": "corrected/open", "6": "corrected/open", "8": "corrected/open"} {
		if got[no] != class {
			t.Errorf("order %s: %s, want %s", no, got[no], class)
		}
	}
	for _, f := range w.cases() {
		if f.Class == dayend.BadLine {
			if _, err := w.b.Settle(t.Context(), w.our, f.ID, "ann", "a test's"); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, f := range w.cases() { // 7 is short, and corrected: what the channel says now is what can be booked
		if _, err := w.b.MayBook(t.Context(), f.ID, "ann", "x"); f.Class == dayend.Short && !errors.As(err, new(*dayend.Conflict)) || f.Class == dayend.Corrected && err != nil {
			t.Errorf("%s: %v", f.Class, err)
		}
	}
	w.run(20)
	w.refunded(map[string]int64{"1": 0, "2": 0, "3": 0, "4": 100})
	w.day(21, w.known())
	w.refunded(map[string]int64{"5": 0, "6": 0}) // which the file of their day has since
	if _, err := w.b.Amend(t.Context(), w.m, w.file(22), "ann", "x", true); !errors.As(err, new(*dayend.Conflict)) {
		t.Errorf("a day that was not compared: %v", err)
	}
}
