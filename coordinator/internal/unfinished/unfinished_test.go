package unfinished

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/applier"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// scene is one transfer whose message is undelivered. It serves as the journal, the owner and the participant.
type scene struct {
	decided, progress txn.State
	isStrict          bool
	outcome           txn.Outcome
	posted            []txn.BranchID
	poster            *Poster
	now               time.Time
}

func newScene() *scene {
	s := &scene{isStrict: true, outcome: txn.Done, now: time.Now()}
	s.decided = txn.State{Gid: "transfer", Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, Opt: txn.Options{Durability: txn.Global}, Branches: []txn.Branch{
		{ID: "debit", Account: "ann", Confirm: "lockstep://wallet/send/confirm"},
		{ID: "credit", Account: "eve", Confirm: "lockstep://wallet/receive/confirm"},
		{ID: "mail", Confirm: "http://mail/send", Message: true},
	}}
	s.progress = s.decided
	s.progress.Branches = slices.Clone(s.decided.Branches)
	s.progress.Branches[0].Two.Status, s.progress.Branches[1].Two.Status = txn.OpDone, txn.OpDone

	table := registry.NewTable([]registry.Participant{{Name: "wallet", Endpoints: map[string]string{"west": "http://west"}, Can: &registry.Capabilities{Fenced: true, Apply: true}}})
	owners := func() *slot.Map {
		m := new(slot.Map)
		m[slot.Of("transfer")].Strict = s.isStrict
		return m
	}
	s.poster = &Poster{
		Journal: s, Invoker: s, Owners: owners, Applies: func(int, int) bool { return true },
		Do: func(context.Context, engine.Request) (engine.Reply, error) {
			return engine.Reply{State: s.progress}, nil
		},
		Confirmed: applier.New(applier.Config{Self: "west", Table: func() *registry.Table { return table }, Owners: owners}).Confirmed,
	}
	return s
}

func (s *scene) DecidedBefore(_ context.Context, slots []int, _ int64) ([]txn.Gid, error) {
	if !slices.Contains(slots, slot.Of("transfer")) {
		return nil, nil
	}
	return []txn.Gid{"transfer"}, nil
}

func (s *scene) Get(context.Context, txn.Gid) (*record.Tx, error) {
	return &record.Tx{State: s.decided}, nil
}

func (s *scene) Start(call *engine.Call, done func(engine.CallResult)) {
	s.posted = append(s.posted, call.Branch)
	done(engine.CallResult{Call: call, Outcome: s.outcome})
}

// want runs a round after a pause, and checks what it has posted.
func (s *scene) want(t *testing.T, pause time.Duration, branches ...txn.BranchID) {
	t.Helper()
	s.now, s.posted = s.now.Add(pause), nil
	err := s.poster.round(t.Context(), s.now)
	if !slices.Equal(s.posted, branches) || (err == nil) != (s.outcome == txn.Done) {
		t.Errorf("posted %v with the error %v, want %v", s.posted, err, branches)
	}
}

func TestOnlyConfirmedBranchesOfASurvivingCommitArePosted(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scene)
		want   []txn.BranchID
	}{
		"both are confirmed":       {func(*scene) {}, []txn.BranchID{"debit", "credit"}},
		"one may still be voided":  {func(s *scene) { s.progress.Branches[1].Two.Status = txn.OpPending }, []txn.BranchID{"debit"}},
		"another payload":          {func(s *scene) { s.progress.Branches[0].Payload = []byte("1") }, []txn.BranchID{"credit"}},
		"the owner has cancelled":  {func(s *scene) { s.progress.Phase = txn.PhaseAborting }, nil},
		"an abort":                 {func(s *scene) { s.decided.Phase = txn.PhaseAborting }, nil},
		"a failover could lose it": {func(s *scene) { s.decided.Opt = txn.Options{} }, nil},
		"without --survive region": {func(s *scene) { s.isStrict = false }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene()
			c.change(s)
			s.want(t, 0)
			s.want(t, patience, c.want...)
		})
	}
}

func TestAFailedPostIsRetriedAndASuccessfulOneIsRepeatedRarely(t *testing.T) {
	s := newScene()
	s.want(t, 0)
	s.outcome = txn.Unknown
	s.want(t, patience, "debit", "credit")

	s.outcome = txn.Done
	s.progress.Branches[1].Two.Status = txn.OpPending // A failover has rebuilt the record.
	s.want(t, patience, "debit")
	s.progress.Branches[1].Two.Status = txn.OpDone
	s.want(t, patience, "debit", "credit")

	s.want(t, maxRetryPause)
	s.want(t, 2*repostAfter, "debit", "credit")
}

func TestARepostDoesNotDelayANewCommit(t *testing.T) {
	now := time.Now()
	repost, newer, older := &followed{isPosted: true, due: now.Add(-time.Hour)}, &followed{due: now}, &followed{due: now.Add(-time.Second)}
	due := []*followed{repost, newer, older}
	slices.SortFunc(due, byUrgency)
	if !slices.Equal(due, []*followed{older, newer, repost}) {
		t.Errorf("got the order %v, %v, %v", due[0], due[1], due[2])
	}
}
