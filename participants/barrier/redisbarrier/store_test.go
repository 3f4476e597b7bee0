//go:build servers

package redisbarrier_test

import (
	"context"
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/barrier/redisbarrier"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// witnessed is a barrier with a scripted coordinator. Package coordinator/e2e uses real ones.
type witnessed struct {
	fixture
	t     *testing.T
	known storecheck.Claim
}

func openWitnessed(t *testing.T) *witnessed {
	w := &witnessed{fixture: open(t, redisbarrier.Options{}), t: t}
	w.known.Position = storecheck.Position{ID: "db", Generation: 1}
	w.ask(storecheck.DoBind, 1)
	return w
}

func (w *witnessed) exchange(request func()) {
	answer := w.b.HearClaim(&w.known)
	request()
	got := answer()
	w.known.Position, w.known.Challenges = got.Position, got.Challenges
}

func (w *witnessed) ask(do string, generation int64) {
	w.t.Helper()
	w.exchange(func() {
		if _, err := w.b.ServeStore(w.t.Context(), storecheck.Request{Do: do, Identity: storecheck.Identity{ID: "db", Generation: generation}}, &w.known); err != nil {
			w.t.Fatal(err)
		}
	})
}

func (w *witnessed) want(gid, op string, want error) {
	w.t.Helper()
	c := call("tcc", w.name+gid, op, 1)
	err := c.ReadClaim(w.known.String())
	if err == nil {
		w.exchange(func() { _, err = w.b.Do(w.t.Context(), c, w.effect(op)) })
	}
	if !errors.Is(err, want) {
		w.t.Fatalf("%s: got %v, want %v", c, err, want)
	}
}

// beforeScript runs a function once, between a call's check and its script.
type beforeScript struct{ run func() }

func (*beforeScript) DialHook(next redis.DialHook) redis.DialHook { return next }
func (*beforeScript) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h *beforeScript) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if run := h.run; run != nil && cmd.Name() == "evalsha" {
			h.run = nil
			run()
		}
		return next(ctx, cmd)
	}
}

func TestAScriptDoesNothingOnADatabaseThatChangedAfterItsCheck(t *testing.T) {
	for _, lost := range []string{"identity", "other-process"} {
		w := openWitnessed(t)
		db, key := w.b.Client(), w.name+":store"
		w.want("first", "try", nil)
		if err := db.HSet(t.Context(), key, "other-process", 1).Err(); err != nil {
			t.Fatal(err)
		}
		w.known.Position = w.known.Replace(storecheck.Position{}, storecheck.Position{ID: "db", Generation: 1, Lanes: map[string]int64{"other-process": 1}})
		db.AddHook(&beforeScript{func() { t.Log(db.HDel(t.Context(), key, lost)) }})
		w.want("second", "try", barrier.ErrUntrusted)
		if n := w.effects(t, "try"); n != 1 {
			t.Errorf("without %s, %d tries ran", lost, n)
		}
	}
}

func TestARecoveringRedisTakesOnlyCallsThatDoNotDependOnTheLoss(t *testing.T) {
	w := openWitnessed(t)
	w.want("kept", "try", nil)
	w.ask(storecheck.DoBegin, 2)
	w.want("new", "try", barrier.ErrUntrusted)
	w.want("lost", "confirm", barrier.ErrUntrusted)
	w.want("kept", "confirm", nil)
	w.want("aborted", "cancel", nil)
	lost := barrier.BranchKey{Gid: "lost", Branch: "01"}
	if since, err := w.b.KeptSince(t.Context(), []barrier.BranchKey{lost}); err != nil || since[lost] == 0 {
		t.Errorf("nothing says that marks expire: %v, %v", since, err)
	}
}

// Such a backup has no identity and no lanes, like an empty database. But it has the effects of the calls whose marks have expired.
func TestABackupFromBeforeRegistrationReportsThatMarksExpire(t *testing.T) {
	w := &witnessed{fixture: open(t, redisbarrier.Options{}), t: t}
	w.known.Position = storecheck.Position{ID: "db", Generation: 1}
	w.ask(storecheck.DoBegin, 2)
	expired := barrier.BranchKey{Gid: "expired", Branch: "01"}
	if since, err := w.b.KeptSince(t.Context(), []barrier.BranchKey{expired}); err != nil || since[expired] == 0 {
		t.Errorf("a recovery would replay a branch whose marks have expired: %v, %v", since, err)
	}
}
