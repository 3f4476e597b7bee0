package journalguard

import (
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// clusters returns every etcd cluster of the region. Each has the receipts of its own coordinators.
func (g *Guard) clusters() ([]clientv3.KV, error) {
	if g.Others == nil {
		return []clientv3.KV{g.etcd}, nil
	}
	others, err := g.Others()
	return append(others, g.etcd), err
}

// FindInRegion is Find for all of the region's etcd clusters.
func (g *Guard) FindInRegion(ctx context.Context) (Loss, error) {
	return g.inRegion(ctx, (*Guard).Find)
}

// AcceptInRegion is Accept for all of the region's etcd clusters. After an error, repeat it.
func (g *Guard) AcceptInRegion(ctx context.Context) (Loss, error) {
	return g.inRegion(ctx, (*Guard).Accept)
}

func (g *Guard) inRegion(ctx context.Context, do func(*Guard, context.Context) (Loss, error)) (Loss, error) {
	clusters, err := g.clusters()
	if err != nil {
		return Loss{}, err
	}
	all := Loss{Slots: []int{}}
	for _, etcd := range clusters {
		loss, err := do(New(g.journal, etcd, g.log), ctx)
		all.Slots = append(all.Slots, loss.Slots...)
		all.extendTo(loss.SinceMillis)
		if err != nil {
			return all, err
		}
	}
	slices.Sort(all.Slots)
	all.Slots = slices.Compact(all.Slots)
	return all, nil
}
