package check

import "testing"

func TestOwnersAreReadInBothFormats(t *testing.T) {
	for _, value := range []string{
		`{"region":"west","epoch":202}`,
		`{"epoch":"needs --survive region","format2":{"region":"west","epoch":202,"strict":true}}`,
	} {
		got := Owned{Slot: 7}
		if err := decodeOwner([]byte(value), &got); err != nil || got != (Owned{Slot: 7, Region: "west", Epoch: 202}) {
			t.Errorf("%s: got %+v, %v", value, got, err)
		}
	}
}
