package engine

import (
	"errors"
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func taggedGid(i int) txn.Gid { return txn.Gid(fmt.Sprint("{a}", i)) }

func TestTheFilterStaysSelectiveAsTheJournalTurnsOver(t *testing.T) {
	t.Parallel()
	const kept, written = 2000, 20000
	k, n := newKnown(1), slot.Of("{a}")
	k.Forget(n)
	var journal []txn.Gid
	for i := range written {
		journal = append(journal[max(len(journal)-kept, 0):], taggedGid(i))
		k.Add(taggedGid(i))
		if len(k.wake) == 0 {
			continue
		}
		<-k.wake
		if err := k.rebuild(n, func() ([]txn.Gid, error) { return journal, nil }); err != nil {
			t.Fatal(err)
		}
	}
	falsePositives := 0
	for i, gid := range journal {
		if !k.MaybeKnown(gid) {
			t.Fatalf("%s was forgotten", gid)
		}
		if k.MaybeKnown(taggedGid(written + i)) {
			falsePositives++
		}
	}
	if falsePositives > kept/50 {
		t.Errorf("%d of %d new gids need a lookup", falsePositives, kept)
	}
}

func TestARebuildNeverHidesAGid(t *testing.T) {
	t.Parallel()
	gid, n := taggedGid(1), slot.Of("{a}")
	for name, during := range map[string]func(*Known) error{
		"added during the read":      func(k *Known) error { k.Add(gid); return nil },
		"slot taken during the read": func(k *Known) error { k.Forget(n); return nil },
		"read fails":                 func(*Known) error { return errors.New("timeout") },
	} {
		k := newKnown(1)
		k.Forget(n)
		if err := k.rebuild(n, func() ([]txn.Gid, error) { return nil, during(k) }); !k.MaybeKnown(gid) {
			t.Errorf("%s: the gid counts as new (rebuild: %v)", name, err)
		}
	}
}
