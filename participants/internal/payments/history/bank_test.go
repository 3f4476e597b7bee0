package history

import "testing"

func TestTheBanksLinesMatchOnlyTheirOwnPostings(t *testing.T) {
	payout := Transfer{Reference: "a", Amount: -10, Party: "a"}
	other := Transfer{Reference: "b", Amount: -10, Party: "b"}
	onDay := func(n int64) Transfer { return Transfer{Amount: 10, AtMS: n * day.Milliseconds()} }
	if unposted, _ := MatchBank([]Transfer{onDay(0), onDay(7)}, []Transfer{onDay(6)}); len(unposted) != 1 || unposted[0] != onDay(0) {
		t.Errorf("a weekly amount has left %v, want the line whose posting is too old", unposted)
	}
	for name, c := range map[string]struct {
		lines, postings    []Transfer
		unposted, unlisted int
	}{
		"another reference":         {[]Transfer{{Reference: "x", Amount: -10}}, []Transfer{payout}, 0, 0},
		"a payout that went twice":  {[]Transfer{payout, payout}, []Transfer{payout, other}, 1, 1},
		"a payout that never left":  {nil, []Transfer{payout, {Amount: 10, Party: "a"}}, 0, 0},
		"another merchant's return": {nil, []Transfer{other, {Amount: 10, Party: "a"}}, 0, 2},
		"a corrected typing error":  {[]Transfer{{Reference: "x", Amount: 1}}, []Transfer{{Reference: "x", Amount: 10}, {Amount: -10}, {Amount: 1}}, 0, 0},
		"a repeated reference":      {[]Transfer{{Reference: "x", Amount: 1, Case: "c"}, {Reference: "x", Amount: 2}}, []Transfer{{Reference: "x", Amount: 1, Ends: "c"}, {Amount: 2}}, 0, 0},
		"returned to another":       {[]Transfer{payout, {Reference: "a", Amount: 10}}, []Transfer{payout, {Amount: 10, Party: "b"}}, 1, 1},
		"undone by its case":        {nil, []Transfer{{Amount: -10, Party: "a", Case: "c"}, {Amount: 10, Ends: "c"}}, 0, 0},
	} {
		if unposted, unlisted := MatchBank(c.lines, c.postings); len(unposted) != c.unposted || len(unlisted) != c.unlisted {
			t.Errorf("%s: unposted %v, unlisted %v", name, unposted, unlisted)
		}
	}
}
