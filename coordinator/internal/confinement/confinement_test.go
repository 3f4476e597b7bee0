package confinement

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
)

func TestOnlyTheOriginalsSuccessorIsNotConfined(t *testing.T) {
	const own, other = 1, 2
	for name, c := range map[string]struct {
		mark            *Mark
		state           *State
		hasServed, want bool
	}{
		"a restart on a restored arbiter":     {nil, &State{}, true, false},
		"a blank etcd on a restored arbiter":  {nil, &State{}, false, true},
		"a restore in place":                  {&Mark{InPlace: true, Arbiter: other}, &State{}, false, false},
		"a copy that is restored in place":    {&Mark{InPlace: true}, &State{IsCopy: true}, false, true},
		"a restore on the surviving arbiter":  {&Mark{Arbiter: own}, nil, false, false},
		"an arbiter that etcdutl restored":    {&Mark{Arbiter: other}, nil, false, true},
		"an older backup":                     {&Mark{}, &State{}, false, true},
		"a restart of a confined coordinator": {&Mark{HasEntered: true}, &State{}, true, true},
		"a single region's copy":              {&Mark{IsCopy: true}, nil, false, true},
		"a restart on a reset arbiter":        {&Mark{HasEntered: true}, nil, true, true},
	} {
		if got, err := isConfined(c.mark, c.state, own, c.hasServed); got != c.want || err != nil {
			t.Errorf("%s is confined: %v, %v", name, got, err)
		}
	}
	if _, err := isConfined(&Mark{IsCopy: true, Arbiter: own}, &State{}, own, false); err == nil {
		t.Error("a copy may start on the original's arbiter")
	}
}

func TestATakeoverCoversOnlyItsAddress(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("a service without the SDK got %s %s", r.Method, r.URL)
		}
	}))
	defer service.Close()
	gate := &Gate{State: func(context.Context) (*State, error) {
		return &State{Tokens: []string{"token"}, Addresses: []string{service.URL + "/pay", "bank:90"}}, nil
	}}
	for address, isAllowed := range map[string]bool{
		service.URL + "/pay/try?gid=1": true, service.URL + "/payroll/try": false, "bank:90/Bank/Try": true, "bank:9000/Bank/Try": false,
		strings.Replace(service.URL, "//", "//user:secret@", 1) + "/try?secret": false,
	} {
		err := gate.Check(t.Context(), address, http.DefaultTransport)
		if (err == nil) != isAllowed || err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", address, err)
		}
	}
}

func newMember(t *testing.T, deployment string) (m *Member, must func(error)) {
	must = func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	etcd, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	must(err)
	t.Cleanup(func() { must(etcd.Close()) })
	return &Member{Etcd: etcd.Client(), Store: arbiter.New(etcd.Client(), nil), Log: slog.New(slog.DiscardHandler), Deployment: deployment}, must
}

func TestACopyThatHasLostItsStateIsConfinedUntilATakeover(t *testing.T) {
	ctx := t.Context()
	m, must := newMember(t, "")
	must((&Mark{Token: "first", IsCopy: true, HasEntered: true}).Write(ctx, m.Etcd))
	must((&Mark{Token: "second", InPlace: true}).WriteRestored(ctx, m.Etcd))
	must(m.Enter(ctx, false))
	if m.State() == nil {
		t.Fatal("the restore of the copy's own backup has ended it")
	}
	_, err := m.Etcd.Delete(ctx, Key)
	must(err)
	must(m.follow(ctx))
	if stored, err := Read(ctx, m.Store); m.State() == nil || stored == nil {
		t.Fatalf("the loss of the state has ended it: %v", err)
	}
	must(Takeover{All: true}.Apply(ctx, m.Store))
	restarted := &Member{Etcd: m.Etcd, Store: m.Store, Log: m.Log}
	must(restarted.Enter(ctx, true))
	must(m.follow(ctx))
	if m.State() != nil || restarted.State() != nil {
		t.Errorf("after the takeover, a running coordinator has %v, and a restarted one %v", m.State(), restarted.State())
	}
}

func TestNeitherARestoreInPlaceNorAnEmptyArbiterEndsAConfinement(t *testing.T) {
	ctx := t.Context()
	m, must := newMember(t, "staging")
	must((&State{}).write(ctx, m.Store))
	must((&Mark{HasEntered: true}).Write(ctx, m.Etcd))
	must((&Mark{InPlace: true}).WriteRestored(ctx, m.Etcd))
	must(m.Enter(ctx, false))
	if m.State() == nil {
		t.Fatal("the restore has ended it")
	}
	_, err := m.Etcd.Delete(ctx, Key)
	must(err)
	if err := m.follow(ctx); m.State() == nil {
		t.Errorf("the empty arbiter has ended it: %v", err)
	}
}
