package schedules

import (
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/internal/alter"
)

func TestAFindingCountsOnlyForTheRowThatItNames(t *testing.T) {
	found := []finding{
		{ID: "branch", Region: "west", Gid: "g", Branch: "1", Account: "ann", Slot: 7},
		{ID: "account", Region: "west", Account: "ann", Slot: 7},
		{ID: "fence", Region: "west", Slot: 7},
		{ID: "release", Region: "west", Gid: "release 7/200", Slot: 7},
		{ID: "elsewhere", Region: "east", Slot: 7},
	}
	for _, c := range []struct {
		table, row string
		want       []string
	}{
		{"b.barrier", `{"id":7,"gid":"g","branch_id":"1"}`, []string{"branch"}},
		{"b.lockstep_touched", `{"slot":7,"gid":"g","branch_id":"2"}`, nil},
		{"b.lockstep_fence", `{"slot":7,"epoch":200}`, []string{"fence"}},
		{"b.lockstep_released", `{"slot":7,"epoch":200}`, []string{"release"}},
		{"lockstep_account", `{"id":"ann","slot":7}`, []string{"account"}},
		{"lockstep_entry", `{"gid":"g","branch_id":"1","account":"ann"}`, []string{"branch", "account"}},
		{"gateway_booked", `{"id":"ann","account":"batch"}`, nil},
		{"lockstep_outcome", `{"id":"ann","branches":">2\n=1\n"}`, []string{"branch"}},
		{"lockstep_outcome", `{"id":"ann","branches":">2\n"}`, nil},
		{"lockstep_outcome", `{"id":"ann","branches":">1\n>2~"}`, nil},
	} {
		d := &damage{region: "west", postings: postings{"ann": {"1": "g 1", "2": "g 2"}}}
		subjects, err := d.subjectsOf(c.table, alter.Row(c.row))
		var got []string
		for _, f := range d.findingsOf(&sample{subjects: subjects}, found) {
			got = append(got, f.ID)
		}
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, %v; want %v", c.table, got, err, c.want)
		}
	}
}
