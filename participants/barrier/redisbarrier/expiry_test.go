//go:build servers

package redisbarrier_test

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/barrier/redisbarrier"
)

const (
	keepUntimed = 30 * 24 * time.Hour
	never       = time.Duration(-1)
)

func (f fixture) wantExpiry(t *testing.T, key string, want time.Duration) {
	t.Helper()
	got, err := f.client.TTL(t.Context(), f.name+key).Result()
	if err != nil || got > want || got < want-time.Minute || want == never && got != never {
		t.Errorf("%s expires in %v, want %v; error: %v", key, got, want, err)
	}
}

func (f fixture) set(t *testing.T, key string, expiry time.Duration) {
	t.Helper()
	if err := f.client.Set(t.Context(), f.name+key, "op", expiry).Err(); err != nil {
		t.Fatal(err)
	}
}

func (f fixture) clean(t *testing.T, floors map[int]int64) {
	t.Helper()
	if _, err := f.b.Clean(t.Context(), barrier.CleanOptions{Floors: func(context.Context) (map[int]int64, error) { return floors, nil }}); err != nil {
		t.Fatal(err)
	}
}

func TestATryExpiresOnlyAfterItsConfirmOrCancel(t *testing.T) {
	f := open(t, redisbarrier.Options{})
	for i, op := range []string{"confirm", "cancel"} {
		f.do(t, call("tcc", op, "try", 1), barrier.Done, nil, i+1)
		f.wantExpiry(t, op+"-01-try-01", never)
		f.do(t, call("tcc", op, op, 1), barrier.Done, nil, 1)
		f.do(t, call("tcc", op, "try", 1), barrier.Repeated, nil, i+1)
		f.wantExpiry(t, op+"-01-try-01", keepUntimed)
		f.wantExpiry(t, op+"-01-"+op+"-01", keepUntimed)
	}
	f.do(t, call("tcc", "untried", "cancel", 1), barrier.Empty, nil, 1)
	f.wantExpiry(t, "untried-01-try-01", keepUntimed)
}

func TestCleanRenewsTheMarksOfASlotWithAnOldOpenTransaction(t *testing.T) {
	f := open(t, redisbarrier.Options{GidTime: gidTime})
	n := barrier.SlotOf(f.name + "g")
	marks := []string{"g-01-try-01", "g-01-confirm-01", "g-02-action-01", "g-00-msg-01"}
	for name, c := range map[string]struct {
		floors map[int]int64
		want   time.Duration
	}{
		"recent floor":  {map[int]int64{n: time.Now().Add(-keepUntimed / 3).UnixMilli()}, time.Hour},
		"old floor":     {map[int]int64{n: time.Now().Add(-keepUntimed * 2 / 3).UnixMilli()}, keepUntimed},
		"unknown floor": {map[int]int64{}, keepUntimed},
	} {
		t.Run(name, func(t *testing.T) {
			for _, key := range append(marks, "g-eu-session-01") {
				f.set(t, key, time.Hour)
			}
			f.set(t, "g-03-try-01", 0)
			f.clean(t, c.floors)
			for _, key := range marks {
				f.wantExpiry(t, key, c.want)
			}
			f.wantExpiry(t, "g-eu-session-01", time.Hour)
			f.wantExpiry(t, "g-03-try-01", never)
		})
	}
}

// An older release or DTM's SDK writes its own mark, and leaves that of the try unchanged.
func TestCleanExpiresATryThatAnOlderProcessHasEnded(t *testing.T) {
	f := open(t, redisbarrier.Options{GidTime: gidTime})
	for i, op := range []string{"confirm", "cancel"} {
		f.do(t, call("tcc", op, "try", 1), barrier.Done, nil, i+1)
		f.set(t, op+"-01-"+op+"-01", time.Hour)
		f.clean(t, map[int]int64{barrier.SlotOf(f.name + op): time.Now().UnixMilli()})
		f.wantExpiry(t, op+"-01-try-01", time.Hour)
	}
}
