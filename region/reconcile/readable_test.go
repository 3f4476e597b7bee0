package reconcile

import (
	"context"
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/lockstep-tx/lockstep/coordinator/record/recordpb"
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

func TestDamageThatLooksLikeANewerFormatDoesNotStopLookups(t *testing.T) {
	p := drifttest.NewPair(t, 2, 0)
	marker, err := proto.Marshal(&recordpb.Closed{FormatVersion: 99})
	if err != nil {
		t.Fatal(err)
	}
	gids := []string{string(p.Rows[0].Gid), string(p.Rows[1].Gid)}
	p.West.Behind("UPDATE lockstep_journal SET closed = ? WHERE gid = ?", slices.Concat(p.Rows[0].Closed, marker), []byte(gids[0]))
	p.West.Mux = drifttest.NewMux(&Served{Journal: p.West.Journal, Live: func(context.Context, string) (bool, error) { return false, nil }})
	client := remote.Client{Ask: p, Regions: []string{"west"}}
	if got, err := client.Known(t.Context(), nil, gids, "?since=0"); err != nil || len(got) != 2 {
		t.Errorf("got %v, %v", got, err)
	}
}
