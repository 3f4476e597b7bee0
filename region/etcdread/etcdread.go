// Package etcdread has the etcd reads that a region's store and the arbiter share.
package etcdread

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const pageKeys = 2000

// Each calls visit for every key with the prefix, in key order. It reads in pages, which shrink if a response is too large.
// The pages are not one snapshot: a key written or deleted during the call may or may not be visited.
func Each(ctx context.Context, kv clientv3.KV, prefix string, visit func(*mvccpb.KeyValue) error, options ...clientv3.OpOption) error {
	from, end := prefix, clientv3.GetPrefixRangeEnd(prefix)
	for limit := int64(pageKeys); ; {
		page, err := kv.Get(ctx, from, append([]clientv3.OpOption{clientv3.WithRange(end), clientv3.WithLimit(limit)}, options...)...)
		if status.Code(err) == codes.ResourceExhausted && limit > 1 {
			limit = max(1, limit/8)
			continue
		}
		if err != nil {
			return err
		}
		for _, pair := range page.Kvs {
			if err := visit(pair); err != nil {
				return err
			}
		}
		if !page.More || len(page.Kvs) == 0 {
			return nil
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

// stragglerWait is how long Fullest waits for other members after the first answer.
const stragglerWait = 500 * time.Millisecond

// Fullest asks all endpoints in parallel and returns the status of the member that uses the largest share of its quota.
// It fails only if no member answers.
func Fullest(ctx context.Context, cli *clientv3.Client) (*clientv3.StatusResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	endpoints := cli.Endpoints()
	if len(endpoints) == 0 {
		endpoints = []string{""} // an in-process member
	}
	type answer struct {
		member *clientv3.StatusResponse
		err    error
	}
	answers := make(chan answer, len(endpoints))
	for _, endpoint := range endpoints {
		go func() {
			member, err := cli.Status(ctx, endpoint)
			if err != nil {
				err = fmt.Errorf("%s: %w", endpoint, err)
			}
			answers <- answer{member, err}
		}()
	}
	var fullest *clientv3.StatusResponse
	var errs []error
	for range endpoints {
		var a answer
		select {
		case a = <-answers:
		case <-ctx.Done():
			a.err = ctx.Err()
		}
		switch {
		case a.err != nil:
			errs = append(errs, a.err)
		case fullest == nil:
			fullest = a.member
			time.AfterFunc(stragglerWait, cancel)
		case share(a.member) > share(fullest):
			fullest = a.member
		}
	}
	if fullest == nil {
		return nil, errors.Join(errs...)
	}
	return fullest, nil
}

func share(member *clientv3.StatusResponse) float64 {
	if member.DbSizeQuota <= 0 {
		return 0
	}
	return float64(member.DbSizeInUse) / float64(member.DbSizeQuota)
}
