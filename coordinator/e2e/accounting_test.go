//go:build servers

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// manualSteps deposits 700 and takes 200 back. It returns the adjustment's id.
func (d *channelDay) manualSteps(region string) string {
	buyer := d.merchants[0].id
	d.operate(region, "POST", "/accounts/deposits", m{"kind": "buyer", "id": buyer, "deposit_no": "d", "amount": 700, "reason": "sent to " + region})
	var made struct{ ID string }
	noError(d.t, json.Unmarshal(d.operate(region, "POST", "/adjustments", m{"adjustment_no": "a", "buyer": buyer, "amount": -200, "reason": "sent to " + region}), &made))
	return made.ID
}

// manualStepsSurvived repeats east's steps in another region, which must have their records.
func (d *channelDay) manualStepsSurvived(region string) {
	id := d.manualSteps(region)
	d.mu.Lock()
	d.balances += 500
	d.balanceEvents = append(d.balanceEvents, "balance.deposit deposit", "adjustment.correction "+id)
	d.mu.Unlock()
	if trail := d.operate(region, "GET", "/audit?buyer="+d.merchants[0].id, nil); bytes.Count(trail, []byte(`"sent to east"`)) != 2 {
		d.t.Errorf("the audit trail after the failover: %s", trail)
	}
}

func (d *channelDay) booksBalance(day string) {
	for _, region := range regionNames {
		var report struct {
			Balanced   bool
			Currencies []struct{ Closing struct{ Bank, Buyers int64 } }
		}
		text := d.operate(region, "GET", "/reports/"+day, nil)
		noError(d.t, json.Unmarshal(text, &report))
		if cny := report.Currencies[0].Closing; !report.Balanced || cny.Bank != 2_000_700 || cny.Buyers != d.balances {
			d.t.Errorf("the buyers have %d, and %s reports %s", d.balances, region, text)
		}
		if entries := d.operate(region, "GET", "/reports/"+day+"/entries?format=csv", nil); !bytes.Contains(entries, []byte("settlement.completed")) {
			d.t.Errorf("%s lists no payout: %s", region, entries)
		}
	}
}

// listed requires that a region lists every paid order, and the entries of each payout.
func (d *channelDay) listed(region string, cycle m) {
	d.t.Helper()
	var fromChannels int
	for _, method := range channelMethods {
		var page struct{ Payments []struct{} }
		noError(d.t, json.Unmarshal(d.operate(region, "GET", "/payments?limit=1000&state=paid&method="+method, nil), &page))
		fromChannels += len(page.Payments)
	}
	if fromChannels != d.paid {
		d.t.Errorf("%s lists %d paid channel payments, want %d", region, fromChannels, d.paid)
	}
	for _, c := range d.merchants {
		wantExplained(d.t, string(d.operate(region, "GET", fmt.Sprintf("/merchants/%s/settlements/%s/entries", c.id, cycle["cycle"]), nil)), d.net[c.id])
	}
}
