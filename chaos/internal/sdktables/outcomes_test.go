package sdktables

import (
	"maps"
	"testing"
)

func TestOnlyTheLinesOfUncompactedPostingsReplaceRows(t *testing.T) {
	got := ReplacedBranches("=1\n>2\n*3\n>4\n+4\n-5\n+12\n")
	if want := map[string]string{"1": "=", "2": ">", "3": "*"}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
