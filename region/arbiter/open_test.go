package arbiter_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAnOpenRecordOnlyGrowsAndEndsWithItsDecision(t *testing.T) {
	a, _ := arbitertest.Start(t)
	if err := a.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "east" }); err != nil {
		t.Fatal(err)
	}
	keep := func(epoch slot.Epoch, term int64, body, want string) ([]byte, error) {
		t.Helper()
		stands, keepErr := a.KeepOpen(t.Context(), arbiter.Decision{Gid: "a/b", Epoch: epoch, Body: []byte(body)}, term, len(body))
		if open, err := a.OpenRecords(t.Context()); err != nil || string(open["a/b"]) != want {
			t.Fatalf("after %q: %q, %v, %v", body, open, keepErr, err)
		}
		return stands, keepErr
	}
	for _, write := range []struct {
		term       int64
		body, want string
	}{{10, "x", "x"}, {10, "x z", "x z"}, {10, "x", "x z"}, {11, "xy", "xy"}} {
		if stands, err := keep(101, write.term, write.body, write.want); stands != nil || err != nil {
			t.Fatal(stands, err)
		}
	}
	if _, err := keep(101, 10, "stale", "xy"); !errors.Is(err, arbiter.ErrSuperseded) {
		t.Errorf("an earlier holder's record: %v", err)
	}
	if _, err := a.Decide(t.Context(), arbiter.Decision{Gid: "a/b", Epoch: 101, Term: 10, Body: []byte("stale")}); !errors.Is(err, arbiter.ErrSuperseded) {
		t.Errorf("an earlier holder's decision: %v", err)
	}
	if _, err := keep(202, 12, "xyz", "xy"); !errors.Is(err, arbiter.ErrEpoch) {
		t.Errorf("in another epoch: %v", err)
	}
	if _, err := a.Decide(t.Context(), arbiter.Decision{Gid: "a/b", Epoch: 101, Term: 11, Body: []byte("abort")}); err != nil {
		t.Fatal(err)
	}
	if stands, err := keep(101, 12, "late", ""); string(stands) != "abort" || err != nil {
		t.Errorf("after the decision: %q, %v", stands, err)
	}
}

func TestWritesThatShareATransactionAreFencedOneByOne(t *testing.T) {
	a, _ := arbitertest.Start(t)
	if err := a.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "east" }); err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for i := range 200 {
		all.Go(func() {
			gid := fmt.Sprint("g", i)
			d := arbiter.Decision{Slot: slot.Of(gid), Gid: gid, Epoch: 101, Body: []byte(gid)}
			for _, term := range []int64{10, 10, 9} { // The second write is a repeat.
				if _, err := a.KeepOpen(t.Context(), d, term, 1); errors.Is(err, arbiter.ErrSuperseded) != (term == 9) || term == 10 && err != nil {
					t.Errorf("term %d: %v", term, err)
				}
			}
			d.Term = []int64{0, 9, 10}[i%3]
			stands, err := a.Decide(t.Context(), d)
			decision, isOpen, lookupErr := a.Lookup(t.Context(), gid, 101)
			isStale := d.Term == 9
			if errors.Is(err, arbiter.ErrSuperseded) != isStale || isOpen != isStale || (string(stands) == gid) == isStale || string(decision) != string(stands) || lookupErr != nil {
				t.Errorf("term %d: decided %q, %v; stored %q, open %v, %v", d.Term, stands, err, decision, isOpen, lookupErr)
			}
		})
	}
	all.Wait()
}

func TestOnlyALaterHolderOfTheCurrentEpochRemovesAnOpenRecord(t *testing.T) {
	a, _ := arbitertest.Start(t)
	if err := a.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "east" }); err != nil {
		t.Fatal(err)
	}
	d := arbiter.Decision{Slot: slot.Of("g"), Gid: "g", Epoch: 101, Body: []byte("saga")}
	if _, err := a.KeepOpen(t.Context(), d, 10, 1); err != nil {
		t.Fatal(err)
	}
	for _, holder := range []struct {
		epoch slot.Epoch
		term  int64
		want  bool
	}{{101, 9, false}, {101, 10, false}, {202, 11, false}, {101, 11, true}} {
		d.Epoch, d.Term = holder.epoch, holder.term
		isRemoved, err := a.RemoveOpen(t.Context(), d)
		gids, listErr := a.OpenGids(t.Context(), d.Slot)
		if isRemoved != holder.want || (len(gids) == 0) != holder.want || err != nil || listErr != nil {
			t.Errorf("%+v: removed %v, left %v, %v, %v", holder, isRemoved, gids, err, listErr)
		}
	}
}

func TestAnOlderReleaseCannotReadAStrictOwner(t *testing.T) {
	a, address := arbitertest.Start(t)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Context: t.Context()})
	if err != nil {
		t.Fatal(err)
	}
	first := slot.Owner{Region: "east", Epoch: 101, Status: slot.Active}
	strict := slot.Owner{Region: "east", Epoch: 201, Status: slot.Active, Strict: true}
	if err := errors.Join(a.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "east" }),
		a.Change(t.Context(), arbiter.Change{From: first, To: strict})); err != nil {
		t.Fatal(err)
	}
	if owners, err := a.Owners(t.Context()); err != nil || owners[0] != strict || owners[1] != first {
		t.Fatalf("the owners were not read back: %v", err)
	}
	stored, err := client.Get(t.Context(), arbiter.Prefix+"own/0000")
	if err != nil || json.Unmarshal(stored.Kvs[0].Value, new(slot.Owner)) == nil {
		t.Errorf("it is readable as format 1: %v, %v", stored, err)
	}
}
