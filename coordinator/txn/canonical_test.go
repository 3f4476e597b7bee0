package txn

import "testing"

func TestPayloadsAreEquivalentOnlyWithinTheirGroup(t *testing.T) {
	groups := [][]string{
		{`{"a":30,"b":"é"}`, ` { "b":"\u00e9", "a":30.00 }`, `{"a":3E1,"b":"é"}`, `{"a":0.300e+2,"b":"é"}`},
		{`[0]`, `[-0.0]`}, {`[30]`}, {`[-30]`}, {`[3]`}, {`[0.3]`}, {`[0.03]`}, {`["30"]`}, {`[null]`}, {`[true]`}, {`["true"]`},
		{`[9007199254740992]`}, {`[9007199254740993]`}, {`[1e99999999999]`}, {`[1e99999999998]`},
		{`[1,2]`}, {`[2,1]`}, {`[[1],2]`}, {`[]`}, {`{}`}, {``}, {`{`}, {`30`}, {`30.0`},
		{`{"a":1,"a":2}`}, {`{"a":2,"a":1}`}, {`{"a":1,"A":2}`}, {`{"A":2,"a":1}`}, {`["\ud800"]`}, {`["\ud801"]`},
	}
	seen := map[string]string{}
	for _, group := range groups {
		want := canonicalPayload([]byte(group[0]))
		if other, taken := seen[want]; taken {
			t.Errorf("%s equals %s", group[0], other)
		}
		seen[want] = group[0]
		for _, payload := range group {
			if canonicalPayload([]byte(payload)) != want {
				t.Errorf("%s differs from %s", payload, group[0])
			}
		}
	}
}
