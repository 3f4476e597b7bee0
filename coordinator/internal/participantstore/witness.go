// Package participantstore makes a coordinator a witness of its participants' databases; see package region/storecheck.
//
// It sends what it knows of a database with every request, and learns from every answer. It stores that with the next write
// to etcd, so the knowledge is durable no later than any result that depends on the answer.
package participantstore

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/singleflight"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// Dependencies are the parts of a coordinator that a Witness uses.
type Dependencies struct {
	Region, Deployment string
	Regions            func() map[string]topology.Region
	// Table returns nil until the arbiter has answered.
	Table func() *registry.Table
	// Changed returns a channel that is closed when Table changes.
	Changed func() <-chan struct{}
	// Arbiter holds the bindings. In a deployment without one, it is on the region's etcd.
	Arbiter *arbiter.Arbiter
	Etcd    clientv3.KV
	Watcher clientv3.Watcher
	// Clusters returns the region's etcd clusters in order, with nil for each that is unavailable. It is nil if Etcd is the only one.
	Clusters func() []clientv3.KV
	// Member returns this coordinator's id as a holder of slots.
	Member func() string
	// Serving reads from the arbiter which regions have a slot or may be getting it. It is nil if this is the only region.
	Serving func(context.Context) (serves func(region string, n int) bool, _ error)
	// Owners returns the last known owners, or nil. It is nil itself if this is the only region.
	Owners func() *slot.Map
	// TrustNewServers lets a new database server serve before every coordinator has heard of it.
	TrustNewServers bool
	// Admin calls other coordinators. Participants must use Witness.Transport.
	Admin, Participants *http.Client
	// RouteOverGRPC is invoke.Invoker's.
	RouteOverGRPC func(endpoint string, r *http.Request) (*http.Response, error)
	Log           *slog.Logger
}

// Witness is safe for concurrent use. Set Dependencies, call Open, and then Run.
type Witness struct {
	Dependencies
	// key is this process's own in etcd.
	key     string
	reading sync.Mutex
	// consulting runs one consultation for each challenge.
	consulting singleflight.Group
	caughtUp   sync.Once
	// allPeersEnrol means that a consultation was complete, and that the last such one found no coordinator of an older release.
	allPeersEnrol atomic.Bool
	// By the key of a checkpoint, these have the revision and the EpochSum that this process has written last.
	checkpointRevisions, checkpointedOwners sync.Map
	replicaReads                            batching.Merger[Replicas]

	mu sync.Mutex
	// bindings is replaced, never changed.
	bindings map[Site]Binding
	routes   *routes
	known    map[string]*database // by id
	// version rises when a position changes, and saved is the highest version that etcd has.
	version, saved uint64
	problems       map[Site]*storecheck.Problem
}

// database is what this coordinator knows of one database.
type database struct {
	position storecheck.Position
	// implied has the lanes that have left the position, and offered when another witness last reported one; see implied.go.
	implied map[string]int64
	offered map[string]time.Time
	// entries counts the calls of Entered.
	entries uint64
	// partialEntries counts the entries that have missed a region since the last one that reached all; see partial.go.
	partialEntries uint64
	// unforkedMillis is when every region last reported no partial entry, or 0.
	unforkedMillis int64
	// waiting says why the last entry could not admit a new server, or is nil.
	waiting *storecheck.Problem
	// met has the challenges for which the witnesses were consulted, and when. They only need repeating until their process has heard them.
	met map[string]time.Time

	sightings sightings
}

// Bindings returns the bindings that the arbiter last reported. The map is read-only.
func (w *Witness) Bindings() map[Site]Binding {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.bindings
}

func (w *Witness) setBindings(bindings map[Site]Binding) {
	w.mu.Lock()
	defer w.mu.Unlock()
	known := make(map[string]*database, len(bindings))
	for _, b := range bindings {
		if known[b.ID] = w.known[b.ID]; known[b.ID] == nil {
			known[b.ID] = &database{position: storecheck.Position{ID: b.ID}, met: map[string]time.Time{}}
		}
	}
	w.bindings = bindings
	w.known = known
	w.routes = nil
	for _, b := range bindings {
		w.replace(storecheck.Position{}, storecheck.Position{ID: b.ID, Generation: b.Generation})
		if b.Token != nil {
			w.replace(storecheck.Position{}, *b.Token)
		}
	}
}

func (w *Witness) knows(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.known[id] != nil
}

// Position returns what this coordinator knows that a database has acknowledged.
func (w *Witness) Position(id string) storecheck.Position {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.known[id]; d != nil {
		return d.position
	}
	return storecheck.Position{ID: id}
}

// replace needs w.mu.
func (w *Witness) replace(checked, next storecheck.Position) {
	if d := w.known[next.ID]; d != nil && d.replace(checked, next) {
		w.version++
	}
}

// Knowledge is what a witness stores and reports about one database.
type Knowledge struct {
	storecheck.Position
	// Implies has lanes that the position implies, and that other witnesses still report. It is never stored.
	Implies map[string]int64 `json:"implies,omitempty"`
	// PartialEntry means that a process was admitted while a region was unreachable, so two copies may have served.
	PartialEntry bool `json:"partial_entry,omitempty"`
	// UnforkedMillis is when every region last reported no partial entry. It is stored only together with a new position.
	UnforkedMillis int64 `json:"unforked_ms,omitempty"`
	// AllEnrol means that every coordinator of the region keeps the roster. It is never stored.
	AllEnrol bool `json:"all_enrol,omitempty"`
	// hearing is set in the answer to an announcement, and is never stored.
	hearing
}

// learn adds the positions. A partial entry stays with the region that has made it, which also ends it.
func (w *Witness) learn(all []Knowledge) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, k := range all {
		if d := w.known[k.ID]; d != nil && d.learnFrom(k) {
			w.version++
		}
	}
}

// knowledge needs w.mu.
func (w *Witness) knowledge() []Knowledge {
	all := make([]Knowledge, 0, len(w.known))
	for _, d := range w.known {
		all = append(all, Knowledge{Position: d.position, PartialEntry: d.partialEntries > 0, UnforkedMillis: d.unforkedMillis})
	}
	return all
}
