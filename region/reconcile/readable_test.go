package reconcile

import (
	"context"
	"maps"
	"slices"
	"testing"
)

func TestPostingsAreLookedUpInTheStoreOnlyWithoutAFinishedRecord(t *testing.T) {
	p := newPair(t, 3, 0)
	trimmed, whole, corrupt := string(p.rows[0].Gid), string(p.rows[1].Gid), string(p.rows[2].Gid)
	p.trimWest(p.rows[0].FinishedAt + 1)
	p.west.behind("UPDATE lockstep_journal SET closed = x'ff' WHERE gid = ?", []byte(corrupt))
	var asked []string
	s := &Served{Journal: p.west.j, Live: func(_ context.Context, gid string) (bool, error) {
		asked = append(asked, gid)
		return gid == "open", nil
	}}
	got, err := s.knownOfPostings(t.Context(), []string{trimmed, whole, corrupt, "open", "unknown"})
	want := map[string]string{trimmed: knownFinished, whole: knownFinished, corrupt: knownFinished, "open": knownOpen}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	if want := []string{corrupt, "open", "unknown"}; !slices.Equal(asked, want) {
		t.Errorf("the store was asked for %q, want %q", asked, want)
	}
}
