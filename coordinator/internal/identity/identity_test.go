package identity

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/journal"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestStoresOfAnotherRegionOrDeploymentAreRefused(t *testing.T) {
	t.Parallel()
	member, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, member.Close()) })
	dir, journals := t.TempDir(), map[string]*journal.Journal{}
	for _, name := range []string{"a", "b", "c", "d"} {
		journals[name], err = journal.Open(t.Context(), "sqlite:"+filepath.Join(dir, name))
		must(t, err)
		t.Cleanup(func() { must(t, journals[name].Close()) })
	}
	bind := func(prefix, name, region, deployment, code string) error {
		stores := Stores{Etcd: namespace.NewKV(member.Client(), prefix), Deployment: deployment,
			Config: &config.Config{Region: region, JournalUrl: "sqlite:" + filepath.Join(dir, name), RebindStores: code}}
		checked := stores.Check(t.Context())
		err := stores.Bind(t.Context(), journals[name], slog.New(slog.DiscardHandler))
		if fmt.Sprint(checked) != fmt.Sprint(err) {
			t.Errorf("Check returned %v, Bind returned %v", checked, err)
		}
		return err
	}
	refused := func(err error, want string) (code string) {
		t.Helper()
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
		_, code, _ = strings.Cut(err.Error(), "--rebind-stores=")
		return code
	}
	var firstStart errgroup.Group
	for range 6 {
		firstStart.Go(func() error { return bind("/p", "a", "prod", "one", "") })
	}
	must(t, firstStart.Wait())
	refused(bind("/p", "b", "staging", "one", ""), `region "prod"`)
	refused(bind("/p", "a", "prod", "two", ""), "deployment one")
	refused(bind("/p", "a", "prod", "", ""), "deployment one")
	refused(bind("/s", "a", "prod", "one", ""), "another etcd")
	must(t, bind("/s", "b", "staging", "two", ""))
	refused(bind("/p", "b", "prod", "one", ""), "another journal")
	must(t, bind("/p", "a", "prod", "one", ""))

	code := refused(bind("/p", "c", "prod", "one", ""), "another journal")
	must(t, bind("/p", "c", "prod", "one", code))
	must(t, bind("/p", "c", "prod", "one", ""))
	refused(bind("/p", "a", "prod", "one", code), "another journal") // The code works once.

	_, err = member.Client().Put(t.Context(), "/old"+etcdstore.Prefix+"member/us-east-1a2b3c4d", "{}")
	must(t, err)
	refused(bind("/old", "d", "staging", "", ""), `region "us-east"`)
	must(t, bind("/old", "d", "us-east", "", ""))
	_, err = member.Client().Put(t.Context(), "/old"+key, `{"version":2}`)
	must(t, err)
	refused(bind("/old", "d", "us-east", "", ""), format.ErrNewer.Error())
}

func TestSpreadJournalsDatabaseIsReplacedOnlyWithConsentAndWithoutSlots(t *testing.T) {
	t.Parallel()
	member, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, member.Close()) })
	dir := "sqlite:" + t.TempDir()
	bind := func(second string, ownsSlots bool, code string) error {
		c := &config.Config{Region: "east", Embedded: true, JournalDatabases: []string{dir + "/first", dir + second}, RebindStores: code}
		j, err := journal.OpenAll(t.Context(), c.JournalDatabases, nil)
		if err != nil {
			return err
		}
		stores := Stores{Config: c, Etcd: member.Client(), Owns: func(int) bool { return ownsSlots }}
		return errors.Join(stores.Bind(t.Context(), j, slog.New(slog.DiscardHandler)), j.Close())
	}
	var firstStart errgroup.Group
	for range 6 {
		firstStart.Go(func() error { return bind("/old", true, "") })
	}
	must(t, firstStart.Wait())
	_, code, _ := strings.Cut(fmt.Sprint(bind("/new", false, "")), "--rebind-stores=")
	if err := bind("/new", true, code); !strings.Contains(fmt.Sprint(err), "first fail the region over") {
		t.Fatalf("with slots: %v", err)
	}
	must(t, bind("/new", false, code))
	if err := bind("/old", false, code); !strings.Contains(fmt.Sprint(err), "different journals") {
		t.Errorf("the replaced database: %v", err)
	}
	must(t, bind("/new", true, ""))
}

func TestSpreadJournalsEmptyDatabaseNeedsNoConsentBesideAnEmptyEtcd(t *testing.T) {
	t.Parallel()
	member, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, member.Close()) })
	type start struct {
		etcd, database, survive string
		witnessed               int64
		ownsSlots               bool
	}
	for _, clusters := range []int{1, 2} {
		dir, log := "sqlite:"+t.TempDir(), slog.New(slog.DiscardHandler)
		bind := func(s start) (int64, error) {
			c := &config.Config{Region: "east", Survive: s.survive, JournalDatabases: []string{dir + "/first", dir + s.database}}
			j, err := journal.OpenAll(t.Context(), c.JournalDatabases, nil)
			must(t, err)
			defer func() { must(t, j.Close()) }()
			stores := Shards{Config: c, WitnessedJournal: s.witnessed, Owns: func(int) bool { return s.ownsSlots }}
			for i := range clusters {
				client := clientv3.NewCtxClient(t.Context())
				client.KV = namespace.NewKV(member.Client(), fmt.Sprint(s.etcd, clusters, i))
				stores.Clusters = append(stores.Clusters, client)
			}
			if clusters > 1 {
				return stores.Bind(t.Context(), j, log)
			}
			refusal := Stores{Config: c, Etcd: stores.Clusters[0], WitnessedJournal: s.witnessed, Owns: stores.Owns}.Bind(t.Context(), j, log)
			id, err := j.Identity(t.Context())
			return id.ID, errors.Join(refusal, err)
		}
		id, err := bind(start{etcd: "/old", database: "/old"})
		must(t, err)
		for _, step := range []struct {
			start
			want string
		}{
			{start{"/old", "/new", "region", id, false}, "--rebind-stores="},
			{start{"/new", "/new", "", id, false}, "--rebind-stores="},
			{start{"/new", "/new", "region", id + 1, false}, "--rebind-stores="},
			{start{"/new", "/new", "region", id, true}, "first fail the region over"},
			{start{"/new", "/new", "region", id, false}, "<nil>"},
			{start{"/old", "/old", "region", id, false}, "different journals"},
			{start{"/third", "/old", "region", 0, false}, "different journals"},
			{start{"/new", "/new", "region", id, true}, "<nil>"},
		} {
			if _, err := bind(step.start); !strings.Contains(fmt.Sprint(err), step.want) {
				t.Errorf("%d clusters, %+v: %v", clusters, step, err)
			}
		}
	}
}
