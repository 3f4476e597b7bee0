package redisbarrier

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file keeps the marks of an open transaction whose gid has no time.
//
// A try's mark has no expiry until the script of its confirm or cancel sets one, so a late cancel always releases its hold.
// The database cannot tell when any other call will no longer be repeated. Clean therefore renews every mark of a slot that
// may have an open transaction older than half of KeepUntimed. A mark is written after its transaction began, so it has the
// other half left when the renewals start.

var markOps = []string{
	barrier.OpTry, barrier.OpConfirm, barrier.OpCancel, barrier.OpAction, barrier.OpCompensate, barrier.OpCommit, barrier.OpRollback, barrier.OpMsg,
}

// expireEndedTries takes the marks of a try, its confirm and its cancel, for several branches. An older release or DTM's SDK
// ends a branch without setting the expiry of its try, which would later look open.
var expireEndedTries = redis.NewScript(`
for i = 1, #KEYS, 3 do
	if redis.call('PTTL', KEYS[i]) == -1 then
		local left = math.max(redis.call('PTTL', KEYS[i + 1]), redis.call('PTTL', KEYS[i + 2]))
		if left > 0 then
			redis.call('PEXPIRE', KEYS[i], string.format('%.0f', left))
		end
	end
end
return 'OK'
`)

// adjustExpiries takes the start of each slot's oldest unfinished transaction. A slot that is missing there counts as old.
func (b *Barrier) adjustExpiries(ctx context.Context, o barrier.CleanOptions, unfinished map[int]int64) error {
	recent := o.Now().Add(-b.options.KeepUntimed / 2).UnixMilli()
	err := b.scan(ctx, "*-*-*-[0-9][0-9]", int64(o.Batch), func(keys []string) error {
		pipe := b.client.Pipeline()
		var branches []string
		for _, key := range keys {
			gid, ok := gidOf(key)
			if _, timed := b.timeOf(gid); !ok || timed {
				continue
			}
			rest := strings.Split(key[len(gid)+1:], "-")
			branch, op, id := rest[0], rest[1], rest[2]
			switch isHeld := unfinished[barrier.SlotOf(gid)] <= recent; {
			case isHeld && slices.Contains(markOps, op):
				pipe.ExpireGT(ctx, key, b.options.KeepUntimed) // GT leaves a key without an expiry unchanged.
			case op == barrier.OpTry:
				branches = append(branches, key, markKey(gid, branch, barrier.OpConfirm, id), markKey(gid, branch, barrier.OpCancel, id))
			}
		}
		if len(branches) > 0 {
			expireEndedTries.Eval(ctx, pipe, branches)
		}
		_, err := pipe.Exec(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("adjust the expiry of marks (with an ACL, allow EXPIRE, PEXPIRE and PTTL): %w", err)
	}
	return nil
}

func markKey(gid, branch, op, barrierID string) string {
	return gid + "-" + branch + "-" + op + "-" + barrierID
}
