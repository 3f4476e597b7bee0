package takeover

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// accepting answers every call with success.
type accepting struct{ branches []txn.BranchID }

func (a *accepting) Start(c *engine.Call, done func(engine.CallResult)) {
	a.branches = append(a.branches, c.Branch)
	done(engine.CallResult{Outcome: txn.Done})
}

func TestALaterAdoptionDoesNotPostABranchThatWasVoidedMeanwhile(t *testing.T) {
	t.Parallel()
	j, err := journal.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "journal.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = j.Close() }()
	const confirm = "lockstep://wallet/pay/confirm"
	maker := sample.Maker{Epoch: uint64(slot.Initial(1))}
	row := maker.Row(sample.Payment{Gid: "g", BegunAt: time.Now().UnixMilli(), Branches: []txn.Branch{
		{ID: "kept", Confirm: confirm, Cancel: confirm, Two: txn.OpState{Status: txn.OpDone}},
		{ID: "void", Replaced: confirm, Cancel: confirm, Two: txn.OpState{Status: txn.OpSkipped}},
	}})
	if err := j.Append(t.Context(), []engine.Row{row}); err != nil {
		t.Fatal(err)
	}
	participant := &accepting{}
	s := &Service{Dependencies: Dependencies{Journal: j.Merged(), Invoker: participant}, posts: posts{owed: map[int][]*post{}, accepted: map[branchKey]bool{}}}
	s.posts.add([]*engine.Call{{Gid: "g", Branch: "kept"}, {Gid: "g", Branch: "void"}})
	if isPosted, err := s.retryPosts(t.Context(), 0); !isPosted || err != nil || len(participant.branches) != 1 || participant.branches[0] != "kept" {
		t.Errorf("sent %q; all are posted: %v; error: %v", participant.branches, isPosted, err)
	}
}
