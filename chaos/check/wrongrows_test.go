package check

import "testing"

func TestWrongRowsMakeTheRegionsDifferUntilTheyAreWritten(t *testing.T) {
	for answer, isEqual := range map[string]bool{
		`{"accounts":{"a":{"record":"x"}}}`:            true,
		`{"accounts":{"a":{"waiting":true}}}`:          false,
		`{"accounts":{"a":{"want":"{}"}}}`:             false,
		`{"accounts":{"a":{"row":"{}"}}}`:              false,
		`{"accounts":{"a":{"row":"{}","want":"[1]"}}}`: false,
	} {
		both := Comparison{{}, {}}
		for i, region := range []string{"east", "west"} { // The same fault in both regions counts too.
			if err := both[i].AddWrongRows(region, []byte(answer)); err != nil {
				t.Fatal(err)
			}
		}
		if both.Equal() != isEqual || both.Final() != isEqual {
			t.Errorf("%s: equal %v, final %v", answer, both.Equal(), both.Final())
		}
	}
}
