package redisbarrier

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/storeguard"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file notices a Redis that has come back empty or with older data. Package storeguard has the argument.
//
// The hash PREFIX:store has the field identity, each lane's count under its name, and each lane's time under NAME:ms.
// A call is judged by one read. Its script then verifies that verdict and raises a lane, atomically with the call.

const (
	identityField = "identity"
	timeSuffix    = ":ms"
)

func (o Options) storeKey() string { return o.Prefix + ":store" }

// storeRequest is what a script must verify, and the lane that it must raise.
type storeRequest struct {
	Key      int              `json:"key"`
	Identity string           `json:"identity"`
	Lanes    map[string]int64 `json:"lanes"`
	Lane     string           `json:"lane"`
	Count    int64            `json:"count"`
	Now      string           `json:"now"`
	// NeedsTry means that the database is being recovered, so a confirm must find its try.
	NeedsTry bool `json:"needs_try"`
}

// checkedRun ends every script that has the request p and the function run. The lane is its last write, so an error leaves it unchanged.
const checkedRun = `
local s = p.store
if not s then
	return run()
end
local function count(lane)
	return tonumber(redis.call('HGET', KEYS[s.key], lane) or 0)
end
if redis.call('HGET', KEYS[s.key], 'identity') ~= s.identity or count(s.lane) ~= s.count then
	return {'changed'}
end
for lane, least in pairs(s.lanes) do
	if count(lane) < least then
		return {'changed'}
	end
end
local answer = run()
if not answer.err then
	redis.call('HSET', KEYS[s.key], s.lane, string.format('%.0f', s.count + 1), s.lane .. ':ms', s.now)
end
return answer
`

var (
	raiseLane = redis.NewScript("local p = cjson.decode(ARGV[1])\nlocal function run() return {'done'} end" + checkedRun)

	replaceIdentity = redis.NewScript(`
if (redis.call('HGET', KEYS[1], 'identity') or '') == ARGV[1] then
	redis.call('HSET', KEYS[1], 'identity', ARGV[2])
end
return 'OK'
`)
	runID = regexp.MustCompile(`run_id:\w+`)
)

// HearClaim is barrier.Barrier's.
func (b *Barrier) HearClaim(claim *storecheck.Claim) (answer func() storecheck.Claim) {
	b.store.Hear(claim)
	return func() storecheck.Claim { return b.store.Answer(claim.ID) }
}

// ServeStore is barrier.Barrier's.
func (b *Barrier) ServeStore(ctx context.Context, in storecheck.Request, claim *storecheck.Claim) (storecheck.Report, error) {
	return b.store.Serve(ctx, storeHash{b}, in, claim)
}

// CheckStore returns barrier.ErrUntrusted unless the database is the registered one, and current. Call it with a nil claim
// before work that reads the database outside the barrier and acts on the result.
func (b *Barrier) CheckStore(ctx context.Context, claim *storecheck.Claim) error {
	check, err := b.readStore(ctx)
	if err != nil {
		return err
	}
	return storeguard.Untrusted(check.Problem(claim, false))
}

func (b *Barrier) readStore(ctx context.Context) (*storeguard.Check, error) {
	check, err := b.store.Begin(ctx, storeHash{b}.Read)
	if err != nil {
		return nil, err
	}
	return check, check.Read(ctx, storeHash{b}.Read)
}

// admit returns barrier.ErrUntrusted unless a call may run. It sets r.Store if the database is registered.
func (b *Barrier) admit(ctx context.Context, call *barrier.Call, e barrier.Entry, r *request) (*storeguard.Check, error) {
	check, err := b.readStore(ctx)
	if err != nil {
		return nil, err
	}
	claim := call.ClaimFor(0)
	problem := check.Problem(claim, call.Fence.Given())
	recovering := problem != nil && problem.Cause == storecheck.Recovering
	// A replay or a cancel is right whatever the database has lost. A confirm is not, if its try was lost.
	safe := recovering && (claim != nil && claim.Recovery || e.Undone != "")
	needsTry := recovering && !safe && call.Op == barrier.OpConfirm
	if problem != nil && !safe && !needsTry {
		return nil, storeguard.Untrusted(problem)
	}
	if check.Current() {
		r.Store = &storeRequest{NeedsTry: needsTry}
	}
	return check, nil
}

// runChecked runs a script that ends with checkedRun.
func (b *Barrier) runChecked(ctx context.Context, check *storeguard.Check, script *redis.Script, r request, keys []string, args []any) ([]string, error) {
	run := func() ([]string, error) {
		told, err := json.Marshal(r)
		if err != nil {
			return nil, err
		}
		return script.Run(ctx, b.client, keys, append([]any{told}, args...)...).StringSlice()
	}
	if r.Store == nil {
		return run()
	}
	lane := check.TakeLane()
	r.Store.Identity = check.Found.Stored
	r.Store.Lanes = map[string]int64{}
	maps.Copy(r.Store.Lanes, check.Required().Lanes)
	r.Store.Lane, r.Store.Count = lane.Name, lane.Count
	r.Store.Now = strconv.FormatInt(time.Now().UnixMilli(), 10)
	answer, err := run()
	switch {
	case isServerError(err):
		check.GiveBack(lane)
	case err != nil:
	case answer[0] == "changed":
		return nil, fmt.Errorf("%w: it changed during the call", barrier.ErrUntrusted)
	default:
		check.Committed(lane)
	}
	return answer, err
}

func isServerError(err error) bool {
	_, ok := errors.AsType[redis.Error](err)
	return ok
}

// storeHash implements storeguard.Table.
type storeHash struct{ b *Barrier }

func (h storeHash) wrap(err error) error {
	switch key := h.b.options.storeKey(); {
	case err == nil:
		return nil
	case isServerError(err) && (strings.Contains(err.Error(), "NOPERM") || strings.Contains(err.Error(), "can't run this command")):
		return fmt.Errorf("%w; allow this Redis user HMGET, HGET, HGETALL, HSET and HSETNX on the key %s: %w", storeguard.ErrNoTable, key, err)
	default:
		return fmt.Errorf("use the key %s: %w", key, err)
	}
}

// Read implements storeguard.Table. A restart changes the server's run id. Without INFO, the server has no name.
func (h storeHash) Read(ctx context.Context, lanes []string) (storeguard.State, error) {
	found := storeguard.State{Lanes: map[string]int64{}, WrittenMillis: map[string]int64{}}
	fields := []string{identityField}
	for _, lane := range lanes {
		fields = append(fields, lane, lane+timeSuffix)
	}
	node, err := h.b.owner(ctx)
	if err != nil {
		return found, err
	}
	pipe := node.Pipeline()
	read, info := pipe.HMGet(ctx, h.b.options.storeKey(), fields...), pipe.Info(ctx, "server")
	if _, err := pipe.Exec(ctx); err != nil && (read.Err() != nil || !isServerError(err)) {
		h.b.forgetOwner(ctx)
		return found, h.wrap(err)
	}
	found.Server = runID.FindString(info.Val())
	values := read.Val()
	if stored, ok := values[0].(string); ok {
		found.SetIdentity(stored)
	}
	for i, lane := range lanes {
		if count := number(values[1+2*i]); count > 0 {
			found.Lanes[lane], found.WrittenMillis[lane] = count, number(values[2+2*i])
		}
	}
	return found, nil
}

// number returns 0 for a missing or damaged value, so that such a lane lacks its commits.
func number(value any) int64 {
	text, _ := value.(string)
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// ReplaceIdentity implements storeguard.Table.
func (h storeHash) ReplaceIdentity(ctx context.Context, was storeguard.State, next storecheck.Identity) error {
	text, err := json.Marshal(next)
	if err != nil {
		return err
	}
	return h.wrap(replaceIdentity.Run(ctx, h.b.client, []string{h.b.options.storeKey()}, was.Stored, text).Err())
}

// LeaveToken implements storeguard.Table.
func (h storeHash) LeaveToken(ctx context.Context, token string) error {
	return h.wrap(h.b.client.HSetNX(ctx, h.b.options.storeKey(), token, 1).Err())
}

// RequireWritable implements storeguard.Table. It tries the commands that Read has not, and leaves a field that no lane uses.
func (h storeHash) RequireWritable(ctx context.Context) error {
	_, err := h.LastWritten(ctx)
	return cmp.Or(err, h.LeaveToken(ctx, "writable"))
}

// LastWritten implements storeguard.Table.
func (h storeHash) LastWritten(ctx context.Context) (millis int64, _ error) {
	fields, err := h.b.client.HGetAll(ctx, h.b.options.storeKey()).Result()
	for name, value := range fields {
		if strings.HasSuffix(name, timeSuffix) {
			millis = max(millis, number(value))
		}
	}
	return millis, h.wrap(err)
}

// Witness implements storeguard.Table.
func (h storeHash) Witness(ctx context.Context) error {
	check, err := h.b.readStore(ctx)
	if err != nil || !check.Current() {
		return err
	}
	_, err = h.b.runChecked(ctx, check, raiseLane, request{Store: &storeRequest{Key: 1}}, []string{h.b.options.storeKey()}, nil)
	return err
}
