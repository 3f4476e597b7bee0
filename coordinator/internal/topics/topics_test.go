package topics

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/dtmwire"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/memstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/encryption"
	"github.com/lockstep-tx/lockstep/region/format"
)

var members = []string{"east", "west"}

// deployment has a real arbiter, and a local KV for each region.
type deployment struct {
	t       *testing.T
	arbiter *arbiter.Arbiter
	local   map[string]engine.KV
}

// newDeployment has an older record format, so that its topics are local.
func newDeployment(t *testing.T) *deployment {
	d := &deployment{t: t, local: map[string]engine.KV{"east": memstore.New().KV(), "west": memstore.New().KV()}}
	d.arbiter, _ = arbitertest.Start(t)
	d.must(d.arbiter.Init(t.Context(), members, time.Now(), func(int) string { return "east" }))
	return d
}

func (d *deployment) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *deployment) upgrade() { d.must(d.arbiter.RaiseRecordFormat(d.t.Context(), record.OpenFormat)) }

// start returns a new coordinator's KV.
func (d *deployment) start(region string) *KV {
	return New(Config{Region: region, Local: d.local[region], Arbiter: d.arbiter, Survive: true, HasOlderPeer: func() bool { return false }, Log: slog.New(slog.DiscardHandler)})
}

func (d *deployment) startWithoutFlag(region string) *KV {
	k := d.start(region)
	k.cfg.Survive = false
	return k
}

func (d *deployment) run(k *KV) {
	var running sync.WaitGroup
	running.Go(func() { k.Run(d.t.Context()) })
	d.t.Cleanup(running.Wait)
}

func (d *deployment) subscribe(kv engine.KV, topic string, urls ...string) {
	d.t.Helper()
	for _, url := range urls {
		d.must(dtmwire.NewTopics(kv).Subscribe(d.t.Context(), topic, url, ""))
	}
}

// expect compares a coordinator's topics, as in "paid=a,b sent=c". It reads them one page at a time.
func (d *deployment) expect(kv engine.KV, want string) {
	d.t.Helper()
	var got []string
	for after := ""; ; {
		page, err := kv.Scan(d.t.Context(), category, after, 1)
		if d.must(err); len(page) == 0 {
			break
		}
		after = page[0].Key
		found, _, err := kv.Find(d.t.Context(), category, after)
		if d.must(err); len(page) != 1 || found != page[0] {
			d.t.Fatalf("found %+v, but scanned %+v", found, page)
		}
		urls, err := parseURLs([]byte(found.Value))
		d.must(err)
		got = append(got, after+"="+strings.Join(urls, ","))
	}
	if strings.Join(got, " ") != want {
		d.t.Errorf("the topics are %q, want %q", got, want)
	}
}

func (d *deployment) regional() []RegionalTopic {
	regional, err := Regional(d.t.Context(), d.arbiter, members)
	d.must(err)
	return regional
}

func (d *deployment) expectRegional(want string) {
	d.t.Helper()
	var got []string
	for _, topic := range d.regional() {
		got = append(got, topic.Name)
	}
	if strings.Join(got, " ") != want {
		d.t.Errorf("the regional topics are %q, want %q", got, want)
	}
}

func (d *deployment) choose(topic, from string) {
	d.t.Helper()
	choice, err := PlanChoice(d.t.Context(), d.arbiter, members, topic, from)
	d.must(err)
	d.must(choice.Apply(d.t.Context()))
}

func (d *deployment) await(what string, holds func() bool) {
	d.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			d.t.Fatal("waited in vain until", what)
		}
	}
}

func (d *deployment) allHaveImported() bool {
	state, err := table{d.arbiter}.imports(d.t.Context())
	d.must(err)
	return len(state.missing(members)) == 0
}

// interrupted calls a function once, before a write or after a scan.
type interrupted struct {
	engine.KV
	beforeSet, afterScan func()
}

func callOnce(f *func()) {
	if call := *f; call != nil {
		*f = nil
		call()
	}
}

func (i *interrupted) Set(ctx context.Context, p engine.KVPair) error {
	callOnce(&i.beforeSet)
	return i.KV.Set(ctx, p)
}

func (i *interrupted) Scan(ctx context.Context, cat, after string, limit int) ([]engine.KVPair, error) {
	defer callOnce(&i.afterScan)
	return i.KV.Scan(ctx, cat, after, limit)
}

func TestEqualListsBecomeSharedAndOthersStayRegional(t *testing.T) {
	d := newDeployment(t)
	east, west := d.start("east"), d.start("west")
	d.subscribe(east, "equal", "a", "b")
	d.subscribe(west, "equal", "b", "a")
	d.subscribe(east, "differs", "a")
	d.subscribe(west, "differs", "b")
	d.subscribe(east, "lonely", "a")
	d.upgrade()
	d.expect(east, "differs=a equal=a,b lonely=a")
	d.expect(west, "differs=b equal=a,b")
	d.expectRegional("differs lonely")

	d.subscribe(west, "equal", "c")
	d.subscribe(west, "new", "a")
	d.subscribe(east, "differs", "b")
	d.expect(east, "differs=a,b equal=a,b,c lonely=a new=a")
	d.expect(west, "differs=b equal=a,b,c new=a")
	d.subscribe(west, "differs", "a")
	d.expectRegional("lonely")
	d.choose("lonely", "east")
	d.expectRegional("")
	d.expect(d.startWithoutFlag("west"), "differs=a,b equal=a,b,c lonely=a new=a")

	rows, scanErr := east.Scan(t.Context(), markerCategory, "", 10)
	_, found, findErr := east.Find(t.Context(), markerCategory, markerKey)
	if d.must(errors.Join(scanErr, findErr)); len(rows) > 0 || found {
		t.Error("DTM's clients see the marker")
	}
}

func TestWithoutTheFlagTopicsNeedNoArbiter(t *testing.T) {
	d := newDeployment(t)
	d.upgrade()
	east := d.startWithoutFlag("east")
	east.Run(t.Context())
	east.cfg.Arbiter, east.table = nil, table{}
	d.subscribe(east, "paid", "a")
	d.expect(east, "paid=a")
	d.must(dtmwire.NewTopics(east).Delete(t.Context(), "paid"))
	d.expect(d.local["east"], "")
}

func TestTopicsStayLocalBesideAnOlderCoordinator(t *testing.T) {
	d := newDeployment(t)
	d.upgrade()
	east := d.start("east")
	east.cfg.HasOlderPeer = func() bool { return true }
	d.subscribe(east, "paid", "a")
	d.expect(d.local["east"], "paid=a")
}

func TestALocalWriteThatTheImportMissesIsNotAcknowledged(t *testing.T) {
	d := newDeployment(t)
	d.upgrade()
	slow := d.startWithoutFlag("east")
	slow.cfg.Local = &interrupted{KV: d.local["east"], beforeSet: func() { d.expect(d.start("east"), "") }}
	err := dtmwire.NewTopics(slow).Subscribe(t.Context(), "paid", "a", "")
	if fault, ok := errors.AsType[*dtmwire.Fault](err); !ok || fault.Kind != dtmwire.FaultUnavailable {
		t.Fatalf("the missed write got %v", err)
	}
	d.subscribe(slow, "paid", "a")
	d.expect(d.start("west"), "paid=a")
}

func TestAStaleRowIsAConflict(t *testing.T) {
	d := newDeployment(t)
	east := d.start("east")
	d.subscribe(east, "paid", "a")
	local, _, err := east.Find(t.Context(), category, "paid")
	d.must(err)
	d.upgrade()
	shared, _, err := east.Find(t.Context(), category, "paid")
	d.must(err)
	local.Rev = -shared.Rev // Two etcd clusters can have the same revision.
	expectConflict := func(p engine.KVPair) {
		t.Helper()
		if set, del := east.Set(t.Context(), p), east.Delete(t.Context(), category, p.Key, p.Rev); !errors.Is(set, engine.ErrConflict) || !errors.Is(del, engine.ErrConflict) {
			t.Errorf("revision %d: %v, and %v", p.Rev, set, del)
		}
	}
	expectConflict(local)
	d.subscribe(east, "paid", "b")
	expectConflict(shared)
	shared.Rev = 0
	expectConflict(shared)
}

func TestASlowImporterUndoesNoLaterChange(t *testing.T) {
	d := newDeployment(t)
	d.subscribe(d.local["east"], "paid", "a")
	d.subscribe(d.local["west"], "paid", "a")
	d.upgrade()
	d.expect(d.start("west"), "paid=a")
	slow := d.start("east")
	d.must(slow.mark(t.Context()))
	slow.cfg.Local = &interrupted{KV: d.local["east"], afterScan: func() { d.subscribe(d.start("east"), "paid", "b") }}
	d.expect(slow, "paid=a,b")
	d.expectRegional("")
}

func TestConcurrentSubscriptionsInBothRegionsAreAllKept(t *testing.T) {
	d := newDeployment(t)
	d.upgrade()
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			if err := dtmwire.NewTopics(d.start(members[i%2])).Subscribe(t.Context(), "paid", fmt.Sprint(i), ""); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	d.expect(d.start("west"), "paid=0,1,2,3,4,5,6,7")
}

func TestALateImportKeepsChoicesAndReportsDifferences(t *testing.T) {
	d := newDeployment(t)
	for _, topic := range []string{"changed", "chosen", "equal"} {
		d.subscribe(d.local["east"], topic, "a")
		d.subscribe(d.local["west"], topic, "a")
	}
	d.subscribe(d.local["west"], "created", "old")
	d.upgrade()
	east := d.start("east")
	d.subscribe(east, "changed", "b")
	d.subscribe(east, "created", "new")
	if _, err := PlanChoice(t.Context(), d.arbiter, members, "chosen", "west"); !errors.Is(err, ErrNotImported) {
		t.Errorf("a choice of the dead region's list: %v", err)
	}
	d.choose("chosen", "east")
	d.subscribe(east, "chosen", "b")
	d.expectRegional("changed equal")

	west := d.start("west")
	d.expect(west, "changed=a chosen=a,b created=old equal=a")
	d.expect(east, "changed=a,b chosen=a,b created=new equal=a")
	d.expectRegional("changed created")

	d.must(dtmwire.NewTopics(west).Delete(t.Context(), "created"))
	d.must(dtmwire.NewTopics(west).Delete(t.Context(), "equal"))
	d.expect(west, "changed=a chosen=a,b")
	d.expect(east, "changed=a,b chosen=a,b created=new")
	d.must(dtmwire.NewTopics(east).Delete(t.Context(), "created"))
	d.expectRegional("changed")
	if _, err := PlanChoice(t.Context(), d.arbiter, members, "created", "east"); !errors.Is(err, ErrUnknownTopic) {
		t.Errorf("a choice for a topic that both regions have deleted: %v", err)
	}
}

func TestADeadRegionsTopicsAreNamedWithoutAnOutdatedReason(t *testing.T) {
	d := newDeployment(t)
	d.subscribe(d.local["west"], "paid", "a")
	d.must(d.start("west").reportWaiting(t.Context(), NeedsFormat))
	d.upgrade()
	if regional := d.regional(); len(regional) != 1 || regional[0].Awaits["west"] != "" {
		t.Errorf("the regional topics are %+v", regional)
	}
}

func TestAChoiceDiscardsNoNewerSubscription(t *testing.T) {
	d := newDeployment(t)
	d.subscribe(d.local["east"], "paid", "a")
	d.upgrade()
	d.expect(d.start("east"), "paid=a")
	choice, err := PlanChoice(t.Context(), d.arbiter, members, "paid", "east")
	d.must(err)
	d.subscribe(d.start("east"), "paid", "b")
	if err := choice.Apply(t.Context()); !errors.Is(err, arbiter.ErrChanged) {
		t.Errorf("the outdated choice: %v", err)
	}
}

func TestARemovedRegionsListWaitsForAChoice(t *testing.T) {
	d := newDeployment(t)
	d.subscribe(d.local["west"], "paid", "a")
	d.upgrade()
	d.expect(d.start("west"), "paid=a")
	d.must(d.arbiter.RemoveRegion(t.Context(), "west"))
	d.expect(d.start("east"), "")
	regional, err := Regional(t.Context(), d.arbiter, []string{"east"})
	if d.must(err); len(regional) != 1 || !reflect.DeepEqual(regional[0].Subscribers, map[string]int{"east": 0, "west": 1}) {
		t.Fatalf("the regional topics are %+v", regional)
	}
	d.choose("paid", "west")
	d.expect(d.start("east"), "paid=a")
}

func TestASeededRegionGetsItsSourcesCurrentLists(t *testing.T) {
	d := newDeployment(t)
	d.subscribe(d.local["east"], "paid", "a")
	d.subscribe(d.local["east"], "deleted", "a")
	d.upgrade()
	east := d.start("east")
	d.subscribe(east, "paid", "b")
	d.must(dtmwire.NewTopics(east).Delete(t.Context(), "deleted"))
	d.local["west"] = d.local["east"]
	d.expect(d.start("west"), "paid=a,b")
	d.expectRegional("")
}

func TestAReplacedEtcdUsesTheArbiterWithoutTheFlag(t *testing.T) {
	d := newDeployment(t)
	d.upgrade()
	d.subscribe(d.start("east"), "paid", "a")
	d.local["east"] = memstore.New().KV()
	d.subscribe(d.local["east"], "paid", "outdated")
	east := d.startWithoutFlag("east")
	d.run(east)
	d.await("the marker is set again", east.isMarked.Load)
	d.expect(east, "paid=a")
}

func TestRegionsImportWithoutARequestAndAgainAfterARestore(t *testing.T) {
	d := newDeployment(t)
	for _, region := range members {
		d.subscribe(d.local[region], "paid", "a")
		d.run(d.start(region))
	}
	waiting := []RegionalTopic{{Name: "paid", Subscribers: map[string]int{}, Awaits: map[string]string{"east": NeedsFormat, "west": NeedsFormat}}}
	d.await("both regions report their topic", func() bool { return reflect.DeepEqual(d.regional(), waiting) })
	d.upgrade()
	isShared := func() bool { return d.allHaveImported() && len(d.regional()) == 0 }
	d.await("the topic is shared", isShared)

	for _, in := range []arbiter.In{{Table: topicTable, Key: "paid"}, {Table: importTable, Key: importsKey}} {
		stored, err := d.arbiter.Get(t.Context(), in.Table, in.Key)
		d.must(errors.Join(err, d.arbiter.Delete(t.Context(), in.Table, in.Key, stored.Rev)))
	}
	d.await("the topic is shared again", isShared)
	d.expect(d.start("west"), "paid=a")

	d.arbiter = newDeployment(t).arbiter // This backup has the older record format too.
	d.subscribe(d.start("east"), "paid", "b")
	d.expect(d.start("east"), "paid=a,b")
}

func TestALargeListIsRefusedAndDelaysTheImport(t *testing.T) {
	d := newDeployment(t)
	large := strings.Repeat("x", maxBytes)
	d.subscribe(d.local["east"], "paid", "a", large)
	d.upgrade()
	east := d.start("east")
	if obstacle, err := east.tryMark(t.Context()); err != nil || !strings.Contains(obstacle, `"paid" exceeds 128 KiB`) {
		t.Errorf("the obstacle is %q, %v", obstacle, err)
	}
	d.must(dtmwire.NewTopics(east).Unsubscribe(t.Context(), "paid", large))
	if err := dtmwire.NewTopics(east).Subscribe(t.Context(), "paid", large, ""); err == nil || !strings.Contains(err.Error(), "would exceed 128 KiB") {
		t.Errorf("the large subscription: %v", err)
	}
	d.expect(east, "paid=a")
}

func TestListsAreEncryptedAndComparedAcrossKeys(t *testing.T) {
	d := newDeployment(t)
	keyset, log := filepath.Join(t.TempDir(), "keyset.json"), slog.New(slog.DiscardHandler)
	_, err := encryption.Create(keyset)
	d.must(errors.Join(err, encryption.Use(keyset, false, log)))
	t.Cleanup(func() { d.must(encryption.Use(keyset, true, log)) })
	d.subscribe(d.local["east"], "equal", "secret")
	d.subscribe(d.local["west"], "equal", "secret")
	d.subscribe(d.local["west"], "lonely", "secret")
	d.upgrade()
	d.expect(d.start("east"), "equal=secret")
	id, err := encryption.Add(keyset)
	d.must(errors.Join(err, encryption.Promote(keyset, id), encryption.Use(keyset, false, log)))
	d.expect(d.start("west"), "equal=secret lonely=secret")

	encryption.UseOnDemand(filepath.Join(t.TempDir(), "missing.json"), log)
	d.expectRegional("lonely")
	d.choose("lonely", "west")
	r, _, err := table{d.arbiter}.read(t.Context(), "lonely")
	if d.must(err); bytes.Contains(r.Shared.Value, []byte("secret")) {
		t.Error("the arbiter has a URL in clear text")
	}
	if _, _, err := d.start("east").Find(t.Context(), category, "lonely"); !errors.Is(err, format.ErrNoKey) {
		t.Errorf("without the key: %v", err)
	}
	d.must(encryption.Use(keyset, false, log))
	d.expect(d.start("east"), "equal=secret lonely=secret")
}

func TestANewerRowIsLeftAlone(t *testing.T) {
	d := newDeployment(t)
	d.upgrade()
	_, err := d.arbiter.Put(t.Context(), topicTable, arbiter.Row{Key: "paid", Value: []byte(`{"version":2}`)})
	d.must(err)
	if err := d.start("east").Set(t.Context(), engine.KVPair{Cat: category, Key: "paid", Value: "[]"}); !errors.Is(err, format.ErrNewer) {
		t.Errorf("a write over a newer row: %v", err)
	}
}
