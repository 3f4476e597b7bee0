package books_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// A valid file that is not this day's has none of our payments: none of them goes back, and the day is compared when the right one, or a
// person's word, is there.
func TestAWrongFileReversesNothing(t *testing.T) {
	w := onSQLite(t)
	for i := range 2 {
		w.pay(noon, fmt.Sprint(i), 100)
	}
	w.now = on(20, "22:02:00")
	if _, err := w.b.Load(t.Context(), w.m, w.file(20, line("of another day", 100, "FAIL", noon))); err != nil {
		t.Fatal(err)
	}
	for _, o := range []dayend.Options{{}, {DryRun: true}} {
		_, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", o)
		var not *dayend.NotReadyError
		if !errors.As(err, &not) || not.Field != dayend.FieldLong || !not.Stuck || !strings.Contains(err.Error(), "2 of our 2 rows") {
			t.Fatalf("%v", err)
		}
	}
	w.want(20, map[string]string{})
	w.refunded(map[string]int64{"0": 0, "1": 0})
	if r, err := w.b.RunOf(t.Context(), "acme", w.m.Kind, "20261120"); r != nil || err != nil {
		t.Errorf("it was written down: %+v, %v", r, err)
	}
	r, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", dayend.Options{Max: 2})
	if err != nil || r.Ended[dayend.Long] != 2 {
		t.Errorf("as a person says: %+v, %v", r, err)
	}
}

// A hundredth of a larger day may be long.
func TestAHundredthOfADayMayBeLong(t *testing.T) {
	w := onSQLite(t)
	var lines []string
	for i := range 1220 {
		if _, err := w.our.DB.Exec(`INSERT INTO payment (id, merchant, order_no, body, digest, gid, state, created_ms, decided_ms) VALUES (?, 'm', ?, '{"merchant":"m","amount":100,"currency":"CNY"}', '', ?, 'paid', ?, ?)`,
			payment.PaymentID("m", fmt.Sprint(i)), fmt.Sprint(i), fmt.Sprint(i), noon.UnixMilli(), noon.UnixMilli()); err != nil {
			t.Fatal(err)
		}
		if i >= 14 {
			lines = append(lines, line(fmt.Sprint(i), 100, "SUCCESS", noon))
		}
	}
	w.now = on(20, "22:02:00")
	if _, err := w.b.Load(t.Context(), w.m, w.file(20, lines...)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", dayend.Options{DryRun: true}); !errors.As(err, new(*dayend.NotReadyError)) {
		t.Errorf("14 of 1220: %v", err)
	}
	if _, err := w.our.DB.Exec("DELETE FROM payment WHERE order_no = '0'"); err != nil {
		t.Fatal(err)
	}
	if _, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", dayend.Options{DryRun: true}); !errors.As(err, new(*dayend.NotReadyError)) {
		t.Errorf("13 of 1219: %v", err)
	}
	if _, err := w.our.DB.Exec("DELETE FROM payment WHERE order_no = '1'"); err != nil {
		t.Fatal(err)
	}
	if r, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", dayend.Options{DryRun: true}); err != nil || r.Standing[dayend.Long] != 12 {
		t.Errorf("12 of 1218: %+v, %v", r, err)
	}
}

// A gap in a large file is a small part of it, and much money.
func TestMoreThanTheMappingAllowsIsNotReversedHoweverLargeTheDay(t *testing.T) {
	w := onSQLite(t)
	w.m.LongsMax = 11
	var lines []string
	for i := range 1300 {
		if _, err := w.our.DB.Exec(`INSERT INTO payment (id, merchant, order_no, body, digest, gid, state, created_ms, decided_ms) VALUES (?, 'm', ?, '{"merchant":"m","amount":100,"currency":"CNY"}', '', ?, 'paid', ?, ?)`,
			payment.PaymentID("m", fmt.Sprint(i)), fmt.Sprint(i), fmt.Sprint(i), noon.UnixMilli(), noon.UnixMilli()); err != nil {
			t.Fatal(err)
		}
		if i >= 12 {
			lines = append(lines, line(fmt.Sprint(i), 100, "SUCCESS", noon))
		}
	}
	w.now = on(20, "22:02:00")
	if _, err := w.b.Load(t.Context(), w.m, w.file(20, lines...)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", dayend.Options{DryRun: true}); !errors.As(err, new(*dayend.NotReadyError)) {
		t.Errorf("12 of 1300, where 11 may be: %v", err)
	}
}

// Refunds that the channel lists a day later are no reason to doubt its file, and no difference.
func TestRefundsMayStandInTheNextFile(t *testing.T) {
	w := onSQLite(t)
	var paid, back []string
	for i := range 12 {
		no := fmt.Sprint(i)
		w.pay(noon, no, 100)
		paid, back = append(paid, line(no, 100, "SUCCESS", noon)), append(back, w.undo(on(20, "12:05:00"), no, 100))
	}
	w.m.RefundWithin = 72 * time.Hour
	if r := w.day(20, paid...); r.Matched != 12 || r.ToPool != 12 || r.Differences() != 0 {
		t.Errorf("%+v", r)
	}
	if r := w.day(21, back[:6:6]...); r.Matched != 6 || r.Differences() != 0 {
		t.Errorf("%+v", r)
	}
	if r := w.day(22, back[6:11:11]...); r.Matched != 5 || r.Differences() != 0 {
		t.Errorf("%+v", r)
	}
	if r := w.day(23); r.Standing[dayend.Long] != 1 {
		t.Errorf("one that does not come: %+v", r)
	}
}

// A column that was taken for another one is put right, and the day compared: not each of its orders settled.
func TestADayThatWasMisreadIsNotCompared(t *testing.T) {
	w := onSQLite(t)
	var lines []string
	for i := range 12 {
		w.pay(noon, fmt.Sprint(i), 100)
		lines = append(lines, line(fmt.Sprint(i), 97, "SUCCESS", noon))
	}
	w.now = on(20, "22:02:00")
	if _, err := w.b.Load(t.Context(), w.m, w.file(20, lines...)); err != nil {
		t.Fatal(err)
	}
	var not *dayend.NotReadyError
	if _, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", dayend.Options{}); !errors.As(err, &not) || !not.Stuck || !strings.Contains(err.Error(), "12 orders") {
		t.Errorf("%v", err)
	}
	if _, err := w.b.Unload(t.Context(), w.m, "20261120", "", "ann", "the wrong column", true); err != nil {
		t.Error(err)
	}
}

// What was undecided on the day before says nothing of how today's file was read.
func TestWhatWaitedIsNoReasonToDoubtAQuietDay(t *testing.T) {
	w := onSQLite(t)
	var lines []string
	for i := range 12 {
		w.pay(noon, fmt.Sprint(i), 100)
		lines = append(lines, line(fmt.Sprint(i), 100, "PENDING", noon))
	}
	w.day(20, append(lines, w.known())...)
	if r := w.day(21); r.Standing[dayend.StateDiffers] != 12 {
		t.Errorf("%+v", r)
	}
}

// What a channel says that it has put into the next day's file waits for that.
func TestALateBatchWaitsForTheNextFile(t *testing.T) {
	w := onSQLite(t)
	var lines []string
	for i := range 12 {
		w.pay(noon, fmt.Sprint(i), 100)
		lines = append(lines, line(fmt.Sprint(i), 100, "SUCCESS", noon))
	}
	w.now = on(20, "22:02:00")
	if _, err := w.b.Load(t.Context(), w.m, w.file(20)); err != nil {
		t.Fatal(err)
	}
	if r, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", dayend.Options{Straddle: 24 * time.Hour}); err != nil || r.ToPool != 12 || r.Differences() != 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	if r := w.day(21, lines...); r.Matched != 12 || r.Differences() != 0 {
		t.Errorf("%+v", r)
	}
}

// meanwhile is an Ours beside whose reading something happens.
type meanwhile struct {
	dayend.Ours
	happens func()
}

func (m meanwhile) Each(ctx context.Context, from, to int64, each func(*dayend.Row) error) error {
	m.happens()
	return m.Ours.Each(ctx, from, to, each)
}

// A file that is taken back while it is compared reverses nothing.
func TestAFileThatIsTakenBackMeanwhileReversesNothing(t *testing.T) { theTakenBack(onSQLite(t)) }

func theTakenBack(w *world) {
	ctx := w.t.Context()
	w.pay(noon, "1", 100)
	w.now = on(20, "22:02:00")
	if _, err := w.b.Load(ctx, w.m, w.file(20)); err != nil {
		w.t.Fatal(err)
	}
	ours := meanwhile{w.our, func() {
		if f, err := w.b.Unload(ctx, w.m, "20261120", "", "ann", "it is another account's", false); err != nil {
			w.t.Errorf("%+v, %v", f, err)
		}
	}}
	_, _, err := w.b.Run(ctx, w.m, ours, "20261120", dayend.Options{})
	var not *dayend.NotReadyError
	if !errors.As(err, &not) || not.Field != "file" {
		w.t.Errorf("%v", err)
	}
	w.refunded(map[string]int64{"1": 0})
	if r := w.day(20, line("1", 100, "SUCCESS", noon)); r.Matched != 1 || r.Differences() != 0 {
		w.t.Errorf("with the right one: %+v", r)
	}
}

// On a large day more straddles the cut than may differ: on both sides, going into the pool and coming out of it.
func TestWhatStraddlesIsNoDifference(t *testing.T) {
	w := onSQLite(t)
	before, after := on(20, "21:59:00"), on(20, "22:00:30")
	files := map[int][]string{}
	for i := range 3 {
		w.pay(before, fmt.Sprint("ours", i), 100)
		files[21] = append(files[21], line(fmt.Sprint("ours", i), 100, "SUCCESS", after))
	}
	for i := range 3 {
		w.pay(after, fmt.Sprint("theirs", i), 100)
		files[20] = append(files[20], line(fmt.Sprint("theirs", i), 100, "SUCCESS", before))
	}
	for _, day := range []int{20, 21} {
		w.now = on(day, "22:02:00")
		if _, err := w.b.Load(t.Context(), w.m, w.file(day, files[day]...)); err != nil {
			t.Fatal(err)
		}
		if r, _, err := w.b.Run(t.Context(), w.m, w.our, fmt.Sprint("202611", day), dayend.Options{Max: 2}); err != nil || r.Matched != 3 || r.Differences() != 0 {
			t.Fatalf("day %d: %+v, %v", day, r, err)
		}
	}
}

// What only the channel has is a difference once it has been looked for.
func TestTooManyShortsChangeNothing(t *testing.T) {
	w := onSQLite(t)
	w.now = on(20, "22:02:00")
	if _, err := w.b.Load(t.Context(), w.m, w.file(20, line("1", 100, "SUCCESS", noon), line("2", 100, "SUCCESS", noon))); err != nil {
		t.Fatal(err)
	}
	var many *dayend.TooManyError
	if _, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", dayend.Options{Max: 1}); !errors.As(err, &many) {
		t.Fatal(err)
	}
	w.want(20, map[string]string{})
}
