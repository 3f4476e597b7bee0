package takeover

import (
	"log/slog"
	"path/filepath"
	"strings"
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

// owingVoid returns a service that owes the branches "kept" and "void" of "g". Its journal also has the record "corrupt".
func owingVoid(t *testing.T) (*Service, *accepting) {
	t.Helper()
	j, err := journal.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "journal.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = j.Close() })
	const confirm = "lockstep://wallet/pay/confirm"
	maker := sample.Maker{Epoch: uint64(slot.Initial(1))}
	row := maker.Row(sample.Payment{Gid: "g", BegunAt: time.Now().UnixMilli(), Branches: []txn.Branch{
		{ID: "kept", Confirm: confirm, Cancel: confirm, Two: txn.OpState{Status: txn.OpDone}},
		{ID: "void", Replaced: confirm, Cancel: confirm, Two: txn.OpState{Status: txn.OpSkipped}},
	}})
	corrupt := maker.Row(sample.Payment{Gid: "corrupt", BegunAt: time.Now().UnixMilli()})
	corrupt.Progress = []byte{0xff}
	if err := j.Append(t.Context(), []engine.Row{row, corrupt}); err != nil {
		t.Fatal(err)
	}
	participant := &accepting{}
	s := &Service{Dependencies: Dependencies{Journal: j.Merged(), Invoker: participant, Log: slog.New(slog.DiscardHandler)}, posts: posts{owed: map[int][]*post{}, accepted: map[branchKey]bool{}}}
	s.posts.add([]*engine.Call{{Gid: "g", Branch: "kept"}, {Gid: "g", Branch: "void"}})
	return s, participant
}

func TestACorruptRecordHoldsBackOnlyItsOwnBranches(t *testing.T) {
	t.Parallel()
	s, participant := owingVoid(t)
	s.posts.add([]*engine.Call{{Gid: "corrupt", Branch: "unknown"}})
	if isPosted, err := s.retryPosts(t.Context(), 0); isPosted || err != nil || len(participant.branches) != 1 || participant.branches[0] != "kept" {
		t.Fatalf("sent %q; all are posted: %v; error: %v", participant.branches, isPosted, err)
	}
	owed := s.posts.owed[0]
	if len(owed) != 1 || !strings.Contains(owed[0].said, "may be void") {
		t.Fatalf("still owed: %+v", owed)
	}

	owed[0].call = &engine.Call{Gid: "g", Branch: "kept"} // This stands in for a repair of the record.
	if isPosted, err := s.retryPosts(t.Context(), 0); !isPosted || err != nil {
		t.Errorf("with a readable record, all are posted: %v; error: %v", isPosted, err)
	}
}

func TestALaterAdoptionDoesNotPostABranchThatWasVoidedMeanwhile(t *testing.T) {
	t.Parallel()
	s, participant := owingVoid(t)
	if isPosted, err := s.retryPosts(t.Context(), 0); !isPosted || err != nil || len(participant.branches) != 1 || participant.branches[0] != "kept" {
		t.Errorf("sent %q; all are posted: %v; error: %v", participant.branches, isPosted, err)
	}
}
