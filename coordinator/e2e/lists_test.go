package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"
)

// wantExplained requires that single payments and refunds add up to a payout.
func wantExplained(t *testing.T, entries string, payout int64) {
	t.Helper()
	var got struct {
		Entries []struct {
			Type string
			Net  int64
		}
	}
	noError(t, json.Unmarshal([]byte(entries), &got))
	for _, e := range got.Entries {
		if e.Type != "difference" {
			payout -= e.Net
		}
	}
	if payout != 0 {
		t.Errorf("the entries leave %d unexplained: %s", payout, entries)
	}
}

// wantListed requires that a region lists what the buyer has paid the merchant today, and the entries of its payout.
func (p *paymentRegions) wantListed(region string, amount int64) {
	p.t.Helper()
	for path, want := range map[string]int64{"/payments?state=paid&merchant=" + p.merchant: amount, "/buyers/" + p.buyer + "/history": openingBalance + p.deposited - amount} {
		eventually(p.t, time.Minute, fmt.Sprintf("%s adds up to %d in %s", path, want, region), func() bool {
			var page struct{ Payments, Entries []struct{ Amount int64 } }
			status, text := p.api[region].raw("GET", path, "")
			var sum int64
			err := json.Unmarshal([]byte(text), &page)
			for _, item := range append(page.Payments, page.Entries...) {
				sum += item.Amount
			}
			return status == 200 && err == nil && sum == want
		})
	}
	wantExplained(p.t, p.api[region].answers("GET", fmt.Sprintf("/merchants/%s/settlements/%s/entries", p.merchant, today()["cycle"]), "", `"entries"`), amount)
}

func TestListsMergeSeveralDatabases(t *testing.T) {
	t.Parallel()
	second := func() []string { return []string{"--db", "sqlite:" + t.TempDir()} }
	p := newPaymentRegionsWith(t, newDeployment(t), map[string][]string{"east": second(), "west": second()})
	var want []string
	for i := range 6 {
		merchant := nameInEast(i % 2)
		p.east.final("PUT", "/merchants/"+merchant, m{"currency": "CNY"}, 200)
		want = append(want, p.api[p.names[i%2]].final("POST", "/v1/payments", m{"merchant": merchant, "order_no": fmt.Sprint(i), "buyer": p.buyer, "amount": 1}, 200).ID)
	}
	slices.Reverse(want)
	for _, region := range p.names {
		p.api[region].answers("GET", "/buyers/"+p.buyer, "", fmt.Sprintf(`"balance":%d,`, openingBalance-len(want)))
	}
	eventually(t, time.Minute, "pages from alternating regions have every payment in order", func() bool {
		var got []string
		for after, n := "", 0; n == 0 || after != ""; n++ {
			var page struct {
				Payments []struct{ ID string }
				Next     string
			}
			noError(t, json.Unmarshal([]byte(p.api[p.names[n%2]].answers("GET", "/payments?limit=2&buyer="+p.buyer+"&after="+after, "", `"payments"`)), &page))
			for _, listed := range page.Payments {
				got = append(got, listed.ID)
			}
			after = page.Next
		}
		return slices.Equal(got, want)
	})
	p.west.answers("GET", "/payments?limit=1&merchant="+nameInEast(0), "", want[1])
	p.west.answers("GET", "/payments?limit=1&merchant="+nameInEast(1), "", want[0])
}
