package witness

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// world is an arbiter and any number of stores for region east, which owns slot 0. They share one etcd under different prefixes.
type world struct {
	t       *testing.T
	member  *etcdstore.Embedded
	arbiter *arbiter.Arbiter
	journal *journal.Journal
	stores  int
	// serving and received are what the other witnesses report.
	serving  map[string]Serving
	received map[int]record.Head
	epoch    slot.Epoch
}

func newWorld(t *testing.T) *world {
	t.Parallel()
	member, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, member.Close()) })
	w := &world{t: t, member: member, arbiter: arbiter.New(member.Client(), nil)}
	w.journal = w.newJournal()
	must(t, w.arbiter.Init(t.Context(), []string{"east", "west"}, time.Now(), func(n int) string { return []string{"east", "west"}[min(n, 1)] }))
	return w
}

func (w *world) Coordinators(context.Context, string) map[string]Serving { return w.serving }
func (w *world) Peers() []string                                         { return []string{"west"} }
func (w *world) Received(context.Context, string) (map[int]record.Head, error) {
	return w.received, nil
}
func (w *world) EpochOf(context.Context, string, int, uint64) (slot.Epoch, error) {
	return w.epoch, nil
}

func (w *world) newJournal() *journal.Journal {
	j, err := journal.Open(w.t.Context(), "sqlite:"+filepath.Join(w.t.TempDir(), "journal"))
	must(w.t, err)
	w.t.Cleanup(func() { must(w.t, j.Close()) })
	return j
}

func (w *world) newEtcd() *clientv3.Client {
	w.stores++
	cli := clientv3.NewCtxClient(w.t.Context())
	cli.KV = namespace.NewKV(w.member.Client(), fmt.Sprintf("/store-%d", w.stores))
	return cli
}

// copyInto replaces the keys of one etcd with those of another.
func (w *world) copyInto(to, from *clientv3.Client) *clientv3.Client {
	_, err := to.Delete(w.t.Context(), "/", clientv3.WithPrefix())
	must(w.t, err)
	all, err := from.Get(w.t.Context(), "/", clientv3.WithPrefix())
	must(w.t, err)
	for _, pair := range all.Kvs {
		_, err := to.Put(w.t.Context(), string(pair.Key), string(pair.Value))
		must(w.t, err)
	}
	return to
}

func (w *world) snapshot(of *clientv3.Client) *clientv3.Client { return w.copyInto(w.newEtcd(), of) }

func (w *world) guard(etcd *clientv3.Client) *Guard {
	return &Guard{Region: "east", Index: 1, Clusters: 1, Etcd: etcd, Journal: w.journal, Arbiter: w.arbiter, Others: w, Log: slog.New(slog.DiscardHandler)}
}

// serve starts a coordinator, which claims slot 0 and takes its next turn.
func (w *world) serve(etcd *clientv3.Client) *Guard {
	w.t.Helper()
	g := w.guard(etcd)
	must(w.t, g.Admit(w.t.Context()))
	_, err := claim(w.t.Context(), g)
	must(w.t, errors.Join(err, g.Renew(w.t.Context())))
	return g
}

func claim(ctx context.Context, g *Guard) ([]engine.Claim, error) {
	return g.Watch(etcdstore.New(g.Etcd, nil)).Claim(ctx, "holder", []int{0}, nil)
}

func (w *world) wantRefusal(err error, cause string) {
	w.t.Helper()
	if refusal, ok := errors.AsType[*Refusal](err); !ok || !strings.Contains(refusal.Cause, cause) {
		w.t.Fatalf("got %v, want a refusal with %q", err, cause)
	}
}

func (w *world) refuse(etcd *clientv3.Client, cause string) {
	w.t.Helper()
	w.wantRefusal(w.guard(etcd).Admit(w.t.Context()), cause)
}

// force moves slot 0 to a region by a failover that ends the previous owner's chain at event 0.
func (w *world) force(to string, index int) {
	owners, err := w.arbiter.Owners(w.t.Context())
	must(w.t, err)
	from := owners[0]
	next := slot.Owner{Region: to, Epoch: from.Epoch.Next(index), Status: slot.Active, Seal: &slot.Seal{Epoch: from.Epoch, Forced: true}}
	must(w.t, w.arbiter.Change(w.t.Context(), arbiter.Change{From: from, To: next}))
}

func (w *world) binding() arbiter.Row {
	row, err := w.arbiter.Get(w.t.Context(), bindingTable, "east/0")
	must(w.t, err)
	return row
}

func (w *world) restoreBinding(old arbiter.Row) {
	old.Rev = w.binding().Rev
	_, err := w.arbiter.Put(w.t.Context(), bindingTable, old)
	must(w.t, err)
}

func TestOnlyTheCurrentStoresAreAdmitted(t *testing.T) {
	w := newWorld(t)
	etcd, foreign := w.newEtcd(), w.newEtcd()
	_, err := etcdstore.New(foreign, nil).Claim(t.Context(), "holder", []int{0}, nil)
	must(t, err)
	w.serve(etcd)
	old := w.snapshot(etcd)
	first := w.serve(etcd)
	w.refuse(old, "older than")
	w.refuse(w.newEtcd(), "is empty")
	w.refuse(foreign, "not the one")

	right := w.journal
	w.journal = w.newJournal()
	w.refuse(etcd, "journal is empty or older")
	w.journal = right

	// A current copy is refused if the original answers. Otherwise the original loses its turn.
	w.serving = map[string]Serving{"original": {}, "another cluster": {Cluster: 1}}
	duplicate := w.snapshot(etcd)
	w.refuse(duplicate, "at original")
	must(t, first.Renew(t.Context()))
	w.serving = nil
	w.refuse(duplicate, "at original")
	w.serve(w.snapshot(etcd))
	w.wantRefusal(first.Renew(t.Context()), "a backup or a copy")
}

func TestCoordinatorsOfOneEtcdRaiseNoAlarm(t *testing.T) {
	w := newWorld(t)
	etcd := w.newEtcd()
	var all errgroup.Group
	for range 4 {
		all.Go(func() error {
			g := w.guard(etcd)
			err := g.Admit(t.Context())
			for i := 0; i < 10 && err == nil; i++ {
				g.committed.Store(true)
				err = g.Renew(t.Context())
			}
			return err
		})
	}
	must(t, all.Wait())

	for _, reachedArbiter := range []bool{false, true} { // A coordinator dies in the middle of a turn.
		g := w.guard(etcd)
		s, err := g.read(t.Context())
		must(t, err)
		s.local.Next = turn{s.local.Current.Store, s.local.Current.Number + 1, "pending"}
		_, err = writeLocal(t.Context(), etcd, s.local, s.localRev)
		must(t, err)
		if reachedArbiter {
			must(t, errors.Join(g.bind(t.Context(), s, current), w.journal.SetTurn(t.Context(), s.local.Next.Number)))
		}
		twin := w.snapshot(etcd)
		w.serve(etcd)
		w.refuse(twin, "its etcd is")
	}
}

func TestDeliberateChangesRaiseNoAlarm(t *testing.T) {
	w := newWorld(t)
	original := w.newEtcd()
	w.serve(original)
	arbiterBackup, backup := w.binding(), w.snapshot(original)
	running := w.serve(original)
	w.restoreBinding(arbiterBackup)
	must(t, running.Renew(t.Context()))
	w.refuse(backup, "older than")

	// After a failover the region starts on empty disks, twice, and then its own are found.
	w.force("west", 2)
	must(t, w.guard(w.newEtcd()).Admit(t.Context()))
	must(t, w.guard(w.newEtcd()).Admit(t.Context()))
	w.refuse(backup, "not the one")
	w.serve(original)

	replacement := w.newEtcd()
	w.serve(replacement)
	w.refuse(original, "not the one")
	w.restoreBinding(arbiterBackup)
	w.force("east", 1)
	w.serve(replacement)

	must(t, NoteRestored(t.Context(), backup))
	twin := w.snapshot(backup)
	w.serve(backup)
	w.refuse(twin, "older than")
	w.refuse(replacement, "not the one")
}

func TestAnEtcdThatGoesBackUnderACoordinatorGivesItNoSlot(t *testing.T) {
	w := newWorld(t)
	etcd := w.newEtcd()
	w.serve(etcd)
	old := w.snapshot(etcd)
	g := w.serve(etcd)
	w.copyInto(etcd, old)
	claims, err := claim(t.Context(), g)
	if w.wantRefusal(err, "while a coordinator ran"); len(claims) > 0 {
		t.Errorf("it claimed %v", claims)
	}
	w.wantRefusal(g.Renew(t.Context()), "while a coordinator ran")
}

func TestAnotherRegionWitnessesWhatTheArbiterMissed(t *testing.T) {
	w := newWorld(t)
	etcd := w.newEtcd()
	claims, err := claim(t.Context(), w.serve(etcd))
	must(t, err)
	head := record.Head{Seq: 2, Chain: record.Chain{1}}
	must(t, etcdstore.New(etcd, nil).Commit(t.Context(), &engine.Batch{Guards: []engine.Guard{{Term: claims[0].Term, Head: &head}}}))
	refuse := func(received record.Head, cause string) {
		t.Helper()
		w.received = map[int]record.Head{0: received}
		w.refuse(w.snapshot(etcd), cause)
	}
	refuse(record.Head{Seq: 3}, "west has event 3 of slot 0")
	refuse(record.Head{Seq: 2}, "has forked")
	w.received = map[int]record.Head{0: head, 1: {Seq: 9}}
	w.serve(etcd)

	w.force("west", 2)
	w.force("east", 1)
	w.epoch = 301
	refuse(record.Head{Seq: 3}, "west has event 3")
	w.epoch = 101 // The event is void since the first failover.
	w.serve(etcd)
}

func TestAResetWaitsForTheFailoverAndKeepsDecisions(t *testing.T) {
	w := newWorld(t)
	etcd := w.newEtcd()
	claims, err := claim(t.Context(), w.serve(etcd))
	must(t, err)
	batch := &engine.Batch{Guards: []engine.Guard{{Term: claims[0].Term}}}
	for gid, phase := range map[txn.Gid]txn.Phase{"decided": txn.PhaseCommitting, "undecided": txn.PhasePrepared} {
		state := txn.State{Gid: gid, Mode: txn.ModeTCC, Phase: phase}
		if phase.Decided() {
			state.DecidedAt = 1
		}
		value, err := (&record.Tx{State: state}).Encode()
		must(t, err)
		batch.Puts = append(batch.Puts, engine.Put{Gid: gid, Value: value})
	}
	must(t, etcdstore.New(etcd, nil).Commit(t.Context(), batch))
	g := w.guard(w.snapshot(etcd))
	w.serve(etcd)

	reset := func() (left string) {
		s, _, err := g.check(t.Context())
		w.wantRefusal(err, "older than")
		must(t, g.resetOnOrder(t.Context(), "member", s))
		must(t, etcdstore.New(g.Etcd, nil).Load(t.Context(), 0, func(gid txn.Gid, _ []byte) error { left += string(gid) + " "; return nil }))
		return left
	}
	must(t, OrderReset(t.Context(), w.arbiter, Refused{Member: "member"}))
	if left := reset(); left != "decided undecided " {
		t.Errorf("before the failover the etcd has %q", left)
	}
	w.force("west", 2)
	if left := reset(); left != "decided " {
		t.Errorf("after the reset the etcd has %q", left)
	}
	must(t, g.Admit(t.Context()))
}

// No witness can tell these copies from the original: it is idle, and its coordinator does not answer.
func TestAMovedEtcdIsRefusedUnlessItsCoordinatorsHadStopped(t *testing.T) {
	w := newWorld(t)
	at := func(etcd *clientv3.Client, location string) *Guard {
		g := w.guard(etcd)
		g.Location, g.RefuseMoved = location, true
		return g
	}
	original := w.newEtcd()
	w.serve(original)
	must(t, at(original, "here").Admit(t.Context()))
	w.wantRefusal(at(w.snapshot(original), "there").Admit(t.Context()), "the original may still serve")

	restarted := at(original, "here")
	must(t, restarted.Admit(t.Context()))
	must(t, restarted.NoteStopped(t.Context()))
	moved := w.snapshot(original)
	must(t, at(moved, "there").Admit(t.Context()))
	w.wantRefusal(at(original, "here").Admit(t.Context()), "older than")
	w.wantRefusal(at(w.snapshot(moved), "elsewhere").Admit(t.Context()), "the original may still serve")

	restored := w.snapshot(moved)
	must(t, NoteRestored(t.Context(), restored))
	must(t, at(restored, "elsewhere").Admit(t.Context()))
}
