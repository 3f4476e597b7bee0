package check

import "testing"

// TestTheExceptionThatG7Names: the payment of 5 in sound evidence is taken as one from suspense, and b has spent all but some of it.
func TestTheExceptionThatG7Names(t *testing.T) {
	for _, c := range []struct {
		what      string
		exposed   string
		cap, left int64
		want      Verdict
	}{
		{"past its limit by the cap, and settled", "b", 5, 0, Passed},
		{"by a cent more", "b", 4, 0, Failed},
		{"outside the exposure", "c", 5, 0, Failed},
		{"not all of it is settled", "b", 9, -1, Failed},
		{"no account went past its limit", "b", 5, 5, Inconclusive},
	} {
		e := sound()
		e.Windows = []Window{{Lost: true, Exposure: &Exposure{Accounts: []string{c.exposed}, Cap: c.cap, Suspense: "a"}}}
		for _, b := range e.Books {
			spent := b.Accounts[1].Balance() - c.left
			b.Accounts[1].DebitsPosted += spent
			b.Accounts[0].CreditsPosted += spent
		}
		if r := find(t, All(e, []string{"I1"}), "I1"); r.Verdict() != c.want {
			t.Errorf("%s: %s, want %s: %v", c.what, r.Verdict(), c.want, r.Violations)
		}
	}
}
