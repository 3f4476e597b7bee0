package books_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// plainMapping describes a file that does not name its own day, so only its lines can show where it belongs.
const plainMapping = `channel: acme
only_channel: true
kind: business
format: csv
skip: 1
trailer: {begins: "T", fields: {count: {column: 2}, sum: {column: 3}}}
fields: {merchant: {column: 1}, order_no: {column: 2}, amount: {column: 4}, currency: {column: 5}, state: {column: 6}, time: {column: 7}}
states: {SUCCESS: paid, PENDING: open}
amount: decimal
time: "2006-01-02 15:04:05"
name: '^acme_(?P<day>\d{8})\.csv$'
signature: {type: none}
zone: Asia/Shanghai
day_cut: "00:00"
`

type sale struct {
	no     string
	amount int64
	at     time.Time
}

// delivery is a statement and its mapping before damage is applied.
type delivery struct {
	rng           *rand.Rand
	mapping       string
	sales         []sale
	before, after []sale // the neighbouring days
	edit          func(string) string
}

func (d *delivery) any() *sale { return &d.sales[d.rng.IntN(len(d.sales))] }

func (d *delivery) text() string {
	text, sum := "merchant,order,refund,amount,currency,state,time\n", int64(0)
	for _, s := range d.sales {
		text += line(s.no, s.amount, "SUCCESS", s.at) + "\n"
		sum += s.amount
	}
	text += fmt.Sprintf("T,%d,%d.%02d\n", len(d.sales), sum/100, sum%100)
	if d.edit != nil {
		return d.edit(text)
	}
	return text
}

func replacing(old, with string) func(*delivery) {
	return func(d *delivery) { d.edit = func(s string) string { return strings.Replace(s, old, with, 1) } }
}

func remapping(old, with string) func(*delivery) {
	return func(d *delivery) { d.mapping = strings.Replace(d.mapping, old, with, 1) }
}

var damages = map[string]func(*delivery){
	"the next day's file":     func(d *delivery) { d.sales = d.after },
	"the previous day's file": func(d *delivery) { d.sales = d.before },
	"an empty file":           func(d *delivery) { d.sales = nil },
	"another account's file": func(d *delivery) {
		for i := range d.sales {
			d.sales[i].no, d.sales[i].amount = fmt.Sprint("other-", i), d.sales[i].amount+1
		}
	},
	"exported at noon": func(d *delivery) {
		d.sales = slices.DeleteFunc(d.sales, func(s sale) bool { return s.at.Hour() >= 12 })
	},
	"cut at 22:00": func(d *delivery) {
		d.sales = append(slices.DeleteFunc(d.sales, func(s sale) bool { return s.at.Hour() >= 22 }), d.before[len(d.before)-1])
	},
	"leading zeros lost":   func(d *delivery) { s := d.any(); s.no = strings.TrimLeft(s.no, "0") },
	"upper-cased":          func(d *delivery) { s := d.any(); s.no = strings.ToUpper(s.no) },
	"scientific notation":  func(d *delivery) { d.any().no, d.any().no = "2.0261E+17", "2.0261E+17" },
	"another order's key":  func(d *delivery) { d.any().no = d.any().no },
	"merchant upper-cased": replacing("\nm,", "\nM,"),
	"merchant full-width":  replacing("\nm,", "\nｍ,"),
	"altered and pending":  replacing("a,,5.00,CNY,SUCCESS", "A,,5.00,CNY,PENDING"),
	"unreadable amount":    replacing(".00,CNY", ".0x,CNY"),
	"truncated":            func(d *delivery) { d.edit = func(s string) string { return s[:d.rng.IntN(len(s))] } },
	"a line deleted": func(d *delivery) {
		d.edit = func(s string) string {
			at := 1 + d.rng.IntN(len(d.sales))
			return strings.Join(slices.Delete(strings.SplitAfter(s, "\n"), at, at+1), "")
		}
	},
	"no zone":        remapping("zone: Asia/Shanghai\n", ""),
	"no day_cut":     remapping("day_cut: \"00:00\"\n", ""),
	"zone after ---": remapping("zone:", "---\nzone:"),
	"wrong zone":     remapping("Asia/Shanghai", "UTC"),
	"zone one off":   remapping("Asia/Shanghai", "Asia/Tokyo"),
	"wrong day_cut":  remapping(`"00:00"`, `"22:00"`),
}

// threeDays pays on three days and returns the correct statement of the middle one. Many payments share a price.
func (w *world) threeDays(rng *rand.Rand) *delivery {
	var days [3][]sale
	for day := range days {
		for i, hour := range []int{0, 2, 3 + rng.IntN(9), 12 + rng.IntN(5), 17 + rng.IntN(5), 22} {
			s := sale{fmt.Sprintf("00%d%da", day, i), int64(500 + 100*rng.IntN(3)), on(19+day, fmt.Sprintf("%02d:%02d:00", hour, 31+rng.IntN(29)))}
			w.pay(s.at, s.no, s.amount)
			days[day] = append(days[day], s)
		}
	}
	return &delivery{rng: rng, mapping: plainMapping, before: days[0], sales: days[1], after: days[2]}
}

// deliver loads and runs a day. It returns a refusal of the file or of the day, and fails the test on any other error.
func (w *world) deliver(d *delivery, day int, o dayend.Options) error {
	w.t.Helper()
	mapping, file := filepath.Join(w.dir, "mapping.yaml"), filepath.Join(w.dir, fmt.Sprintf("acme_202611%d.csv", day))
	err := errors.Join(os.WriteFile(mapping, []byte(d.mapping), 0o600), os.WriteFile(file, []byte(d.text()), 0o600))
	if err == nil {
		w.m, err = channelfile.LoadMapping(mapping)
	}
	if w.now = on(23, "12:00:00"); err == nil {
		_, err = w.b.Load(w.t.Context(), w.m, file)
	}
	if err == nil {
		_, _, err = w.b.Run(w.t.Context(), w.m, w.our, fmt.Sprint("202611", day), o)
	}
	if err != nil && !errors.As(err, new(*dayend.RefusedError)) && !errors.As(err, new(*dayend.NotReadyError)) {
		w.t.Fatal(err)
	}
	return err
}

func (w *world) refundedTotal() (total int64) {
	w.t.Helper()
	if err := w.our.DB.QueryRow("SELECT coalesce(sum(amount), 0) FROM payment_refund").Scan(&total); err != nil {
		w.t.Fatal(err)
	}
	return total
}

func TestDamagedStatementsNeverRefundAGoodPayment(t *testing.T) {
	for name, damage := range damages {
		for seed := range uint64(2) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				w := onSQLite(t)
				d := w.threeDays(rand.New(rand.NewPCG(seed, uint64(len(name)))))
				damage(d)
				refusal := w.deliver(d, 20, dayend.Options{})
				if refusal == nil { // payments near the cutoff are decided by the next, correct statement
					refusal = w.deliver(&delivery{mapping: d.mapping, sales: d.after}, 21, dayend.Options{})
				}
				if total := w.refundedTotal(); total != 0 {
					t.Errorf("refunded %d (refusal: %v) for\n%s", total, refusal, d.text())
				}
			})
		}
	}
}

func TestAPaymentThatTheChannelLacksIsRefunded(t *testing.T) {
	for missing := range 6 {
		w := onSQLite(t)
		d := w.threeDays(rand.New(rand.NewPCG(uint64(missing), 0)))
		want := d.sales[missing]
		d.sales = slices.Delete(d.sales, missing, missing+1)
		if err := w.deliver(d, 20, dayend.Options{}); err != nil {
			t.Fatal(err)
		}
		w.refunded(map[string]int64{want.no: want.amount})
		if total := w.refundedTotal(); total != want.amount {
			t.Errorf("refunded %d in total, want %d", total, want.amount)
		}
	}
}

func TestAnotherDaysStatementIsRefused(t *testing.T) {
	for _, name := range []string{"the next day's file", "the previous day's file"} {
		w := onSQLite(t)
		d := w.threeDays(rand.New(rand.NewPCG(1, 1)))
		damages[name](d)
		if err := w.deliver(d, 20, dayend.Options{}); err == nil || !strings.Contains(err.Error(), "6 of 6 lines are dated outside the day") {
			t.Errorf("%s: %v", name, err)
		}
		if err := w.deliver(d, 20, dayend.Options{Max: 100}); err != nil || w.refundedTotal() != 0 {
			t.Errorf("%s with a raised limit: refunded %d, %v", name, w.refundedTotal(), err)
		}
	}
}

func TestCandidatesAreShownTogether(t *testing.T) {
	w := onSQLite(t)
	w.pay(noon, "007", 700)
	w.pay(noon, "3", 300)
	w.day(20, w.known(), line("7", 700, "SUCCESS", noon))
	w.refunded(map[string]int64{"007": 0, "3": 300})
	cases := w.cases()
	if len(cases) != 2 {
		t.Fatalf("want a long and a short case: %+v", cases)
	}
	for i, f := range cases {
		if len(f.CandidateList()) != 1 || f.CandidateList()[0].Case != cases[1-i].ID || f.Class == dayend.Long && !strings.HasPrefix(f.CandidateList()[0].Raw, "m,7,") {
			t.Errorf("the %s case does not show the other: %+v", f.Class, f.CandidateList())
		}
	}
}

func TestACandidateInALaterStatementHoldsARefundThatIsDue(t *testing.T) {
	w := onSQLite(t)
	w.pay(on(20, "20:00:00"), "007", 700)
	path := w.file(20, w.known())
	w.now = on(20, "22:02:00")
	if _, err := w.b.Load(t.Context(), w.m, path); err != nil {
		t.Fatal(err)
	}
	if _, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", dayend.Options{CompareOnly: true}); err != nil {
		t.Fatal(err)
	}
	w.day(21, line("7", 700, "SUCCESS", on(20, "22:30:00")))
	w.refunded(map[string]int64{"007": 0})
	if !slices.ContainsFunc(w.cases(), func(f dayend.Finding) bool {
		return f.Key == payment.PaymentID("m", "007") && f.Status == dayend.StatusOpen && len(f.CandidateList()) == 1
	}) {
		t.Errorf("want an open case with its candidate: %+v", w.cases())
	}
}
