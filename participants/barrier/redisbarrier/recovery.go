package redisbarrier

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file has what a coordinator needs to recover the database.

const (
	// firstCall is the barrier id of a handler's first call, and package redisbranch makes no other.
	firstCall = "01"
	scanPage  = 1000
)

var raiseEpoch = redis.NewScript(`
local epoch = redis.call('HGET', KEYS[1], 'epoch')
if not epoch then
	return redis.error_reply('no fence ' .. KEYS[1])
end
if tonumber(epoch) < tonumber(ARGV[1]) then
	redis.call('HSET', KEYS[1], 'epoch', ARGV[1])
end
return 'OK'
`)

// Raise raises fences, and lowers none. In a database that is being recovered, it first creates those that were lost.
func (b *Barrier) Raise(ctx context.Context, slots []barrier.SlotEpoch) error {
	for i, at := range slots {
		if at.Slot < 0 || at.Slot >= barrier.SlotCount || at.Epoch < 1 || at.Epoch > amountMax {
			return fmt.Errorf("%w: slots[%d]: slot %d at epoch %d", barrier.ErrInvalid, i, at.Slot, at.Epoch)
		}
	}
	found, err := storeHash{b}.Read(ctx, nil)
	if err == nil && found.Identity.Mark == storecheck.Recovering {
		err = Migrate(ctx, b.client, b.options)
	}
	if err == nil {
		_, err = b.client.Pipelined(ctx, func(p redis.Pipeliner) error {
			for _, at := range slots {
				raiseEpoch.Eval(ctx, p, []string{b.options.fence(at.Slot)}, at.Epoch)
			}
			return nil
		})
	}
	if err != nil {
		return fmt.Errorf("raise the fences: %w", err)
	}
	return storeHash{b}.Witness(ctx)
}

// Ops returns each branch's marks. It maps an op to itself if it ran, and otherwise to the op that blocked it.
func (b *Barrier) Ops(ctx context.Context, branches []barrier.BranchKey) (map[barrier.BranchKey]map[string]string, error) {
	ops := []string{barrier.OpTry, barrier.OpConfirm, barrier.OpCancel, barrier.OpAction, barrier.OpCompensate}
	blockedBy := map[string]string{barrier.OpTry: barrier.OpCancel, barrier.OpAction: barrier.OpCompensate}
	out := make(map[barrier.BranchKey]map[string]string, len(branches))
	for some := range slices.Chunk(branches, scanPage/len(ops)) {
		var keys []string
		for _, k := range some {
			out[k] = map[string]string{}
			for _, op := range ops {
				keys = append(keys, markKey(k.Gid, k.Branch, op, firstCall))
			}
		}
		marks, err := b.client.MGet(ctx, keys...).Result()
		if err != nil {
			return nil, fmt.Errorf("read the barrier's marks: %w", err)
		}
		for i, mark := range marks {
			switch k, op := some[i/len(ops)], ops[i%len(ops)]; mark {
			case "op":
				out[k][op] = op
			case "rollback":
				out[k][op] = blockedBy[op]
			}
		}
	}
	return out, nil
}

// Tries lists the tries of some slots that no confirm or cancel has ended. It scans all keys of the database.
func (b *Barrier) Tries(ctx context.Context, slots []int) ([]barrier.Try, error) {
	const suffix = "-" + barrier.OpTry + "-" + firstCall
	open := []barrier.Try{}
	err := b.scan(ctx, "*"+suffix, scanPage, func(keys []string) error {
		var branches []barrier.BranchKey
		for _, key := range keys {
			if gid, ok := gidOf(key); ok && slices.Contains(slots, barrier.SlotOf(gid)) {
				branches = append(branches, barrier.BranchKey{Gid: gid, Branch: strings.TrimSuffix(key[len(gid)+1:], suffix)})
			}
		}
		ops, err := b.Ops(ctx, branches)
		if err != nil {
			return err
		}
		for _, k := range branches {
			if has := ops[k]; has[barrier.OpTry] == barrier.OpTry && has[barrier.OpConfirm] == "" && has[barrier.OpCancel] == "" {
				open = append(open, barrier.Try{BranchKey: k, TransType: "tcc", Durability: barrier.DurabilityRegional, State: barrier.StateTried})
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the open tries: %w", err)
	}
	return open, nil
}

func (b *Barrier) timeOf(gid string) (millis int64, timed bool) {
	if b.options.GidTime == nil {
		return 0, false
	}
	return b.options.GidTime(gid)
}

// Forgotten reports which branches are at or below their slot's floor, so that Clean may have deleted their marks.
func (b *Barrier) Forgotten(ctx context.Context, branches []barrier.BranchKey) (map[barrier.BranchKey]bool, error) {
	floors := map[barrier.BranchKey]*redis.StringCmd{}
	if _, err := b.client.Pipelined(ctx, func(p redis.Pipeliner) error {
		for _, k := range branches {
			floors[k] = p.HGet(ctx, b.options.fence(barrier.SlotOf(k.Gid)), "floor")
		}
		return nil
	}); err != nil {
		return nil, fmt.Errorf("read the barrier's floors: %w", err)
	}
	out := map[barrier.BranchKey]bool{}
	for k, floor := range floors {
		millis, timed := b.timeOf(k.Gid)
		out[k] = timed && millis <= number(floor.Val())
	}
	return out, nil
}

// KeptSince returns, for the branches whose gids have no time, the Unix time in milliseconds before which marks may have expired.
//
// A database without an identity is no exception. Expiry leaves no trace, so a backup from before the registration looks like an empty one.
func (b *Barrier) KeptSince(_ context.Context, branches []barrier.BranchKey) (map[barrier.BranchKey]int64, error) {
	millis := map[barrier.BranchKey]int64{}
	for _, k := range branches {
		if _, timed := b.timeOf(k.Gid); !timed {
			millis[k] = time.Now().Add(-b.options.KeepUntimed).UnixMilli()
		}
	}
	return millis, nil
}
