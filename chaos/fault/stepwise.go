package fault

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/failover"
)

// killsMost is how often the tool is killed in one operation; then it is let go on.
const killsMost = 40

// The arbiter's keys, and those among them by which an operation comes on: what the tool has noted of it, and the slots' owners.
const (
	arbitersKeys = "/lockstep-arbiter/1/"
	noted        = arbitersKeys + "table/op/"
	owners       = arbitersKeys + "own/"
)

// stepwise has lockstep region do something, and kills the tool on its way: after the first thing that is written into the arbiter, and the one
// that goes on after the second, and so on, until one comes to the end. It gives the number of kills. What is refused, or was undone, is
// begun again.
func (e Env) stepwise(ctx context.Context, at *proc.Region, limit time.Duration, act string, args ...string) (kills int, err error) {
	cli, err := clientv3.New(clientv3.Config{Endpoints: addresses(e.Deployment.Arbiter), DialTimeout: 5 * time.Second})
	if err != nil {
		return 0, err
	}
	defer cli.Close()
	begin := append([]string{"region", act, "--context", at.File}, args...)
	began := time.Now()
	var aborted error
	for end := began.Add(e.wait(limit)); ; time.Sleep(50 * time.Millisecond) {
		// One that had written nothing has begun nothing, and there is nothing to resume.
		for _, command := range [][]string{{"region", "resume", "--context", at.File}, begin} {
			out, killed, err := e.killedAfter(ctx, cli, kills+1, command)
			if isNewAttempt := command[1] == act && !killed && ctx.Err() == nil; act != "failover" && (isNewAttempt || aborted == nil) {
				aborted = abortIn(out)
			}
			switch {
			case killed:
				kills++
			case err == nil, kills > 0 && e.doneSince(ctx, at, began):
				return kills, nil
			case time.Now().After(end) || ctx.Err() != nil:
				return kills, errors.Join(aborted, fmt.Errorf("region %s: %s", act, strings.TrimSpace(out)), ctx.Err())
			default:
				continue
			}
			break // and resumed
		}
	}
}

// doneSince says that an operation begun since then is known to be done: a tool that is killed after its last write leaves nothing to
// resume, and nothing to begin.
func (e Env) doneSince(ctx context.Context, at *proc.Region, since time.Time) bool {
	var history struct{ Runs []failover.Run }
	err := e.decode(ctx, &history, "region", "history", "--context", at.File)
	return err == nil && slices.ContainsFunc(history.Runs, func(r failover.Run) bool {
		return r.Status == failover.Done && r.BegunMillis >= since.UnixMilli()
	})
}

// killedAfter runs the tool, and kills it when so many things were written since it began. What the regions write for the operation counts.
func (e Env) killedAfter(ctx context.Context, cli *clientv3.Client, writes int, command []string) (out string, killed bool, err error) {
	tctx, cancel := context.WithCancel(ctx)
	defer cancel()
	now, err := cli.Get(ctx, noted) // from here on nothing is missed
	if err != nil {
		return "", false, err
	}
	steps := cli.Watch(clientv3.WithRequireLeader(tctx), arbitersKeys, clientv3.WithPrefix(), clientv3.WithRev(now.Header.Revision+1))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		out, err = e.Deployment.Tool(tctx, command...)
	}()
	for {
		select {
		case <-ended:
			return out, false, err
		case w, ok := <-steps:
			if !ok || w.Err() != nil || writes > killsMost {
				steps = nil // it is let go on
				continue
			}
			if writes -= stepsIn(w.Events); writes <= 0 {
				cancel()
				<-ended
				return out, err != nil, err // it may have been faster
			}
		}
	}
}

// stepsIn counts what was written at once as one.
func stepsIn(events []*clientv3.Event) int {
	revisions := map[int64]bool{}
	for _, ev := range events {
		if key := string(ev.Kv.Key); strings.HasPrefix(key, noted) || strings.HasPrefix(key, owners) {
			revisions[ev.Kv.ModRevision] = true
		}
	}
	return len(revisions)
}
