package participantstore

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// withCopy returns a deployment whose database has served, and a process on a copy of it.
func withCopy(t *testing.T) (_ *copies, original, copied http.HandlerFunc) {
	t.Helper()
	t.Parallel()
	dir := t.TempDir()
	original = startProcess(t, dir)
	c := newCopies(t, original)
	if !c.acknowledges("west", "before") || !c.acknowledges("east", "before") {
		t.Fatal("the original took no try")
	}
	return c, original, startProcess(t, copyOf(t, dir))
}

func (c *copies) wantWaiting(region string) {
	c.t.Helper()
	report, err := c.witnesses["east"].Check(c.t.Context(), &registry.Participant{Name: "bank", Endpoints: map[string]string{"east": c.url}})
	if err != nil || report.Problem == nil || report.Problem.Cause != storecheck.NewServer || !strings.HasSuffix(report.Problem.Detail, region) {
		c.t.Fatalf("got %v, %v; want a wait for %s", report.Problem, err, region)
	}
}

func TestANewServerWaitsForAPartitionToEnd(t *testing.T) {
	for name, originalRuns := range map[string]bool{"a copy": true, "a promoted standby": false} {
		t.Run(name, func(t *testing.T) {
			c, _, copied := withCopy(t)
			c.partitioned.Store(true)
			c.serving["east"].Store(copied)
			if c.acknowledges("east", "at-copy") {
				t.Fatal("the new server took a try that west cannot know of")
			}
			c.wantWaiting("west")
			if originalRuns && !c.acknowledges("west", "at-original") {
				t.Fatal("the original has stopped")
			}
			c.partitioned.Store(false)
			if got := c.acknowledges("east", "at-copy"); got == originalRuns {
				t.Errorf("after the partition, the new server acknowledges: %v", got)
			}
		})
	}
}

func TestARestartOnTheAdmittedServerWaitsForNobody(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := newCopies(t, startProcess(t, dir))
	moved := copyOf(t, dir)
	c.serving["east"].Store(startProcess(t, moved))
	if !c.acknowledges("east", "moved") {
		t.Fatal("the new server took no try")
	}
	c.partitioned.Store(true)
	c.serving["east"].Store(startProcess(t, moved))
	if !c.acknowledges("east", "restarted") {
		t.Error("the restarted process took no try")
	}
}

// The entry's first request reaches the admitted server, and its later ones the copy.
func TestTheServerThatGetsTheTokenDecidesWhetherToWait(t *testing.T) {
	c, original, copied := withCopy(t)
	c.partitioned.Store(true)
	var requests atomic.Int64
	c.serving["east"].Store(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 2 {
			original(w, r)
		} else {
			copied(w, r)
		}
	}))
	if c.acknowledges("east", "at-copy") {
		t.Error("the copy took a try")
	}
}

func TestARegionWithoutSlotsIsNotAwaitedAndLearnsBeforeItGetsAny(t *testing.T) {
	c, _, copied := withCopy(t)
	c.partitioned.Store(true)
	c.failedOver = "west"
	c.serving["east"].Store(copied)
	if !c.acknowledges("east", "at-copy") {
		t.Fatal("the new server took no try after the failover")
	}
	east := c.witnesses["east"]
	operator := adminclient.New(&topology.File{Regions: east.Regions()}, http.DefaultTransport, "", time.Minute)
	if Relay(t.Context(), east.Arbiter, operator, "west", []int{0}) == nil {
		t.Error("west can get slots although it has not heard")
	}
	c.partitioned.Store(false)
	c.witnesses["west"].Clusters = func() []clientv3.KV { return []clientv3.KV{nil} }
	if Relay(t.Context(), east.Arbiter, operator, "west", []int{0}) == nil {
		t.Error("west can get slots although their etcd cluster lacks the token")
	}
	c.witnesses["west"].Clusters = nil
	must(t, Relay(t.Context(), east.Arbiter, operator, "west", []int{0}))
	if c.acknowledges("west", "at-original") {
		t.Error("west still uses the original")
	}
}

func TestProcessesOnDifferentCopiesAreFound(t *testing.T) {
	c, original, copied := withCopy(t)
	if several, err := c.witnesses["east"].Several(t.Context(), c.url); several != nil || err != nil {
		t.Fatalf("one database: got %v, %v", several, err)
	}
	var mu sync.Mutex
	connections := map[string]http.HandlerFunc{}
	c.serving["east"].Store(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // It balances connections, as a TCP proxy does.
		mu.Lock()
		defer mu.Unlock()
		if connections[r.RemoteAddr] == nil {
			connections[r.RemoteAddr] = []http.HandlerFunc{original, original, copied}[len(connections)%3]
		}
		connections[r.RemoteAddr](w, r)
	}))
	if several, err := c.witnesses["east"].Several(t.Context(), c.url); several == nil || err != nil {
		t.Errorf("two copies: got %v, %v", several, err)
	}
}

// secondCoordinator returns a coordinator of a region that is in no list of addresses, and its store.
func (c *copies) secondCoordinator(region string) (*Witness, engine.Store) {
	c.t.Helper()
	w := &Witness{Dependencies: c.witnesses[region].Dependencies}
	w.Member = func() string { return region + "-2" }
	w.Participants = &http.Client{Transport: w.Transport(fromRegion("west"))}
	must(c.t, w.Open(c.t.Context()))
	c.witnesses["second"] = w
	if !c.acknowledges("second", "second") {
		c.t.Fatal("the original took no try")
	}
	client := clientv3.NewCtxClient(c.t.Context())
	client.KV = namespace.NewKV(c.member.Client(), region)
	return w, w.Beside(etcdstore.New(client, nil))
}

func (c *copies) announceMember(w *Witness) {
	c.t.Helper()
	value, err := json.Marshal(engine.Member{ID: w.Member(), WitnessesDatabases: true})
	must(c.t, err)
	_, err = w.Etcd.Put(c.t.Context(), etcdstore.Prefix+"member/"+w.Member(), string(value))
	must(c.t, err)
}

func TestEveryHolderOfASlotHearsOfANewServer(t *testing.T) {
	for _, region := range []string{"east", "west"} {
		for _, second := range []string{"listens", "is cut off", "claims later"} {
			t.Run(fmt.Sprintf("the second coordinator of %s %s", region, second), func(t *testing.T) {
				t.Parallel()
				dir := t.TempDir()
				c := newCopies(t, startProcess(t, dir))
				w, store := c.secondCoordinator(region)
				claim := func() {
					_, err := store.Claim(t.Context(), w.Member(), []int{7}, nil)
					must(t, err)
				}
				if second != "claims later" {
					claim()
				}
				if second == "listens" {
					c.announceMember(w)
					ctx, stop := context.WithCancel(t.Context())
					var listening sync.WaitGroup
					listening.Go(func() { w.followAnnouncements(ctx) })
					defer listening.Wait()
					defer stop()
				}
				c.serving["east"].Store(startProcess(t, copyOf(t, dir)))
				atCopy := c.acknowledges("east", "at-copy")
				for attempt := 0; second == "listens" && !atCopy && attempt < 10; attempt++ { // Its watch may have begun too late.
					atCopy = c.acknowledges("east", "at-copy")
				}
				switch second {
				case "claims later":
					claim()
				case "is cut off":
					c.wantWaiting(region)
				}
				if atOriginal := c.acknowledges("second", "at-original"); atCopy != (second != "is cut off") || atCopy == atOriginal {
					t.Errorf("the copy acknowledges: %v, and the original: %v", atCopy, atOriginal)
				}
			})
		}
	}
}
