package identity

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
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

func TestEmptyJournalDatabasesNeedNoConsentAfterAFailover(t *testing.T) {
	t.Parallel()
	member, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, member.Close()) })
	type start struct {
		region, etcd, database string
		witnessed              int64
		// confirmations is how often the arbiter confirms the failover.
		confirmations int
	}
	const always = math.MaxInt
	for _, c := range []struct {
		clusters, databases int
		etcd                string
	}{{1, 1, "/old"}, {1, 2, "/old"}, {2, 1, "/old"}, {2, 2, "/old"}, {1, 2, "/empty"}, {2, 2, "/empty"}} {
		dir, log := "sqlite:"+t.TempDir(), slog.New(slog.DiscardHandler)
		etcd := func(name string, i int) clientv3.KV { return namespace.NewKV(member.Client(), fmt.Sprint(name, c, i)) }
		bind := func(s start) (_ int64, err error) {
			ctx, cfg := t.Context(), &config.Config{Region: s.region, JournalUrl: dir + s.database}
			if c.databases > 1 {
				cfg.JournalDatabases = []string{dir + "/first", dir + s.database}
			}
			j, err := journal.OpenAll(ctx, cfg.JournalAddresses(), nil)
			if err != nil {
				return 0, err
			}
			defer func() { err = errors.Join(err, j.Close()) }()
			stores := Shards{Config: cfg, WitnessedJournal: s.witnessed, IsFailedOver: func(context.Context) (bool, error) {
				s.confirmations--
				return s.confirmations >= 0, nil
			}}
			for i := range c.clusters {
				client := clientv3.NewCtxClient(ctx)
				client.KV = etcd(s.etcd, i)
				stores.Clusters = append(stores.Clusters, client)
			}
			if c.clusters > 1 {
				return stores.Bind(ctx, j, log)
			}
			refusal := Stores{Config: cfg, Etcd: stores.Clusters[0], WitnessedJournal: s.witnessed, IsFailedOver: stores.IsFailedOver}.Bind(ctx, j, log)
			id, err := j.Identity(ctx)
			return id.ID, errors.Join(refusal, err)
		}
		refused := func(why string, s start) {
			if _, err := bind(s); !strings.Contains(fmt.Sprint(err), "--rebind-stores=") {
				t.Fatalf("%+v, %s: %v", c, why, err)
			}
		}
		id, err := bind(start{"east", "/old", "/old", 0, 0})
		must(t, err)
		refused("no failover", start{"east", c.etcd, "/new", id, 0})
		refused("another journal is witnessed", start{"east", c.etcd, "/new", id + 1, always})
		refused("another region's etcd", start{"west", "/old", "/new", id, always})
		_, err = etcd(c.etcd, 0).Put(t.Context(), etcdstore.Prefix+"member/east-1", "{}")
		must(t, err)
		refused("a coordinator runs", start{"east", c.etcd, "/new", id, 2})
		_, err = etcd(c.etcd, 0).Delete(t.Context(), etcdstore.Prefix+"member/east-1")
		must(t, err)
		_, err = bind(start{"east", "/old", "/old", id, always}) // The refusals have changed nothing.
		must(t, err)

		refused("the region has rejoined meanwhile", start{"east", c.etcd, "/new", id, 1})
		refused("another empty database has won", start{"east", c.etcd, "/other", id, always})
		for _, database := range []string{"/new", "/newer"} { // The first replacement is resumed.
			var together errgroup.Group
			for range 4 {
				together.Go(func() error {
					_, err := bind(start{"east", c.etcd, database, id, always})
					return err
				})
			}
			must(t, together.Wait())
			refused("the lost database returns", start{"east", c.etcd, "/old", id, always})
			id, err = bind(start{"east", c.etcd, database, id, 0})
			must(t, err)
		}
	}
}
