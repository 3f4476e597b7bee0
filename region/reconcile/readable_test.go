package reconcile

import (
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

func TestPostingsAreLookedUpInTheStoreOnlyWithoutAFinishedRecord(t *testing.T) {
	p := drifttest.NewPair(t, 3, 0)
	trimmed, whole, corrupt := string(p.Rows[0].Gid), string(p.Rows[1].Gid), string(p.Rows[2].Gid)
	p.TrimWest(p.Rows[0].FinishedAt + 1)
	p.West.Behind("UPDATE lockstep_journal SET closed = x'ff' WHERE gid = ?", []byte(corrupt))
	var asked []string
	s := &Served{Journal: p.West.Journal, Live: func(_ context.Context, gid string) (bool, error) {
		asked = append(asked, gid)
		return gid == "open", nil
	}}
	p.West.Mux = drifttest.NewMux(s)
	client := remote.Client{Ask: p, Regions: []string{"west"}}
	got, err := client.Known(t.Context(), nil, []string{trimmed, whole, corrupt, "open", "unknown"}, "?since=0")
	want := map[string]string{trimmed: messages.KnownFinished, whole: messages.KnownFinished, corrupt: messages.KnownFinished, "open": messages.KnownOpen}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	if want := []string{corrupt, "open", "unknown"}; !slices.Equal(asked, want) {
		t.Errorf("the store was asked for %q, want %q", asked, want)
	}
}
