package gateway

import "testing"

func TestAdjustingASecondChargeLeavesTheBookedAttemptItsRefunds(t *testing.T) {
	p := Payment{
		Outcome: Failed, Attempts: []*attempt{{OrderID: "a"}, {OrderID: "b"}}, Adjusted: []adjustedAmount{{Attempt: "a", Amount: 100}},
		Adjustments: []adjustment{{resolution: resolution{Number: "b"}, Amount: 100}},
	}
	if source, most := p.refundSource(100); p.collecting().OrderID != "b" || source != "a" || most != 100 {
		t.Errorf("%s has collected, and up to %d are refunded at %q", p.collecting().OrderID, most, source)
	}
}
