package history

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

func on(day string) Place { return Place{Statement{"card", day}, "order"} }

func sale(day string, amount int64) Line {
	return Line{Place: on(day), Amount: amount, Currency: "CNY"}
}

func dispute(day string, amount int64) Line {
	return Line{Place: on(day), Class: recon.Dispute, Amount: amount, Currency: "CNY"}
}

func paid(lines ...Line) Payment {
	row := Row{Channel: "card", Key: "order", Amount: 1000, State: channelfile.Paid}
	return Payment{Amount: 1000, Currency: "CNY", Rows: []Row{row}, Record: Record{Lines: lines, Missing: []Place{on("1")}}}
}

func (p Payment) adjusted(amount int64, purpose Purpose) Payment {
	id := fmt.Sprint(len(p.Adjustments))
	p.Adjustments = append(p.Adjustments, Adjustment{id, amount})
	p.SetPurpose(id, purpose)
	return p
}

func summary(v Verdict) string {
	var open []string
	for _, d := range v.Open {
		open = append(open, fmt.Sprint(d.Class, " ", d.Amount))
	}
	return fmt.Sprint(open, " ", v.Unconfirmed, " ", v.Disputed)
}

func TestEachLineAndAdjustmentCountsOnce(t *testing.T) {
	listed, foreign := sale("1", 1000), dispute("2", -40)
	foreign.Currency = "USD"
	for name, c := range map[string]struct {
		payment Payment
		want    string
	}{
		"not listed":                 {paid(), "[long -1000] 1000 0"},
		"listed late":                {paid(sale("2", 1000)), "[] 0 0"},
		"listed after an adjustment": {paid(sale("2", 1000)).adjusted(-1000, Purpose{Place: on("1"), Class: recon.Long}), "[revised 1000] 0 0"},
		"listed three times":         {paid(listed, listed, sale("2", 1000)), "[duplicate 1000 duplicate 1000] 0 0"},
		"corrected in a later line":  {paid(sale("1", 900), sale("2", 1000)), "[duplicate 900] 0 0"},
		"a smaller amount":           {paid(sale("1", 900)), "[amount -100] 100 100"},
		"an announced chargeback":    {paid(listed, dispute("2", -300)).adjusted(-300, Purpose{}), "[] 0 0"},
		"a chargeback to come":       {paid(listed).adjusted(-300, Purpose{}), "[] 0 0"},
		"a mistyped chargeback":      {paid(listed, dispute("2", -300)).adjusted(-30, Purpose{}), "[dispute -270] 270 270"},
		"a second chargeback":        {paid(listed, dispute("2", -300), dispute("3", -300)).adjusted(-300, Purpose{}), "[dispute -300] 300 300"},
		"a chargeback posted again":  {paid(listed, dispute("2", -300)).adjusted(-300, Purpose{Place: on("2"), Class: recon.Dispute}).adjusted(-300, Purpose{}), "[dispute 300] 0 0"},
		"won before it was posted":   {paid(listed, dispute("2", -300), dispute("3", 300)), "[] 0 0"},
		"won after it was posted":    {paid(listed, dispute("2", -300), dispute("3", 300)).adjusted(-300, Purpose{}), "[dispute 300] 0 0"},
		"a dispute without its sign": {paid(listed, dispute("2", 300)), "[dispute -300] 300 300"},
		"another currency":           {paid(listed, foreign), "[dispute -1000] 1000 1000"},
	} {
		t.Run(name, func(t *testing.T) {
			p := c.payment
			if got := summary(Judge(p)); got != c.want {
				t.Fatalf("got %s, want %s", got, c.want)
			}
			for _, d := range Judge(p).Open {
				p = p.adjusted(d.Amount, d.Purpose())
			}
			if got := summary(Judge(p)); got != "[] 0 0" {
				t.Errorf("after posting every difference: %s", got)
			}
		})
	}
}

func TestAClosedDifferenceOpensAgainWhenItChanges(t *testing.T) {
	p := paid(sale("1", 999))
	p.Closed = []string{Judge(p).Open[0].Fingerprint()}
	closed := summary(Judge(p))
	p.Add(Reading{Statement: on("1").Statement, Number: 2, Lines: []Line{sale("1", 99)}})
	p.Add(Reading{Statement: on("1").Statement, Number: 1, Lines: []Line{sale("1", 999)}})
	if got := closed + ", " + summary(Judge(p)); got != "[] 0 0, [amount -901] 901 901" {
		t.Errorf("got %s", got)
	}
}

func TestARecordSurvivesItsCounters(t *testing.T) {
	r := paid(sale(`a|"b`, 1), sale(`a|"b`, 1)).adjusted(-1, Purpose{Place: on("1"), Class: recon.Long, IsUnjudged: true}).adjusted(2, Purpose{}).Record
	r.Closed, r.Comparisons = []string{"x"}, map[Statement]int64{{"card", "1"}: 3}
	counters, err := r.Counters()
	if err != nil {
		t.Fatal(err)
	}
	counters["posted|other"] = 1
	if got, err := Decode(counters); err != nil || !reflect.DeepEqual(got, r) {
		t.Errorf("got %+v, %v; want %+v", got, err, r)
	}
}
