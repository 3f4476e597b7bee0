package accounting

import (
	"math/rand/v2"
	"testing"
)

func TestConversionUsesTheMinorUnitsOfISO4217(t *testing.T) {
	for _, c := range []struct {
		amount         int64
		from, to, rate string
		want           int64
	}{
		{1000, "JPY", "USD", "0.0067", 670},
		{100, "USD", "JPY", "149.5", 150},
		{100, "USD", "KWD", "0.3071", 307},
		{100, "USD", "IQD", "1310", 1_310_000},
		{1500, "BHD", "EUR", "2.45", 368},
		{MaxAmount, "USD", "EUR", "0.999999999999", MaxAmount - 1},
		{1, "KRW", "USD", "0.0007", 0},
		{MaxAmount, "USD", "IDR", "999999999", 0},
	} {
		terms, err := Quote(c.amount, c.from, c.to, Rates{c.from + "/" + c.to: c.rate}, Price{})
		if (err != nil) != (c.want == 0) || err == nil && terms.Gross != c.want {
			t.Errorf("%+v: got %+v, %v", c, terms, err)
		}
	}
	for _, rates := range []Rates{{"USD/CNY": "0.0"}, {"USD/CNY": "-1"}, {"USD/CNY": "1e3"}, {"USD/CNY": "7,1"}, {"USD/USD": "1"}, {"USD": "1"}, {"XXX/CNY": "1"}} {
		if rates.Check() == nil {
			t.Errorf("%v was accepted", rates)
		}
	}
}

func TestPostingsBalanceAndPartialRefundsAddUp(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 300 {
		sale := Sale{Channel: "c", Currency: "USD", Amount: 1 + random.Int64N(5000)}
		var err error
		sale.Terms, err = Quote(sale.Amount, "USD", "JPY", Rates{"USD/JPY": "149.37"}, Price{BasisPoints: 290, Fixed: map[string]int64{"JPY": 30}})
		if err != nil {
			t.Fatal(err)
		}
		legs, book := sale.Paid("2026-11-20")
		for done := int64(0); ; {
			sums := map[string]int64{}
			for _, l := range legs {
				sums[l.Currency] += l.Amount
			}
			if sums["USD"] != 0 || sums["JPY"] != 0 || sale.Terms.Fee > sale.Terms.Gross {
				t.Fatalf("%+v posts %v", sale, legs)
			}
			if done == sale.Amount {
				break
			}
			amount := 1 + random.Int64N(sale.Amount-done)
			if legs, _, err = sale.Refunded("2026-11-20", done, amount); err != nil {
				t.Fatal(err)
			}
			book.Post(legs)
			done += amount
		}
		if left := book.Balances(); len(left) != 2 || left[Merchant]["JPY"] != -sale.Terms.Fee {
			t.Fatalf("after a full refund of %+v the book has %v", sale, left)
		}
	}
}
