package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// checkRegistered fails if TCC branches that finished between from and to ran at unregistered participants. No scan compares those.
func (c *driftVerifyCmd) checkRegistered(e *env, o *opened, from, to time.Time) error {
	r, err := c.reconciler(e, o)
	if err != nil {
		return err
	}
	hosts := map[string]bool{}
	for _, region := range r.Regions {
		if slices.Contains(c.Without, region) {
			continue
		}
		for at := from.UnixMilli(); at != 0 && at < to.UnixMilli(); {
			var page reconcile.FinishedAnswer
			raw, err := r.Ask.Get(e.ctx, region, fmt.Sprintf("/v1/drift/finished?from=%d&to=%d", at, to.UnixMilli()))
			if err == nil {
				err = json.Unmarshal(raw, &page)
			}
			if err != nil {
				return fmt.Errorf("list the finished transactions of %s: %w", region, err)
			}
			for _, tx := range page.List {
				for _, b := range tx.Branches {
					if p, _ := r.Table.Split(b.URL); p == nil {
						hosts[branchHost(b.URL)] = true
					}
				}
			}
			at = page.Next
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	return &failure{fmt.Errorf("unregistered participants were not compared: %s. Register them, or pass --registered-only", some(slices.Sorted(maps.Keys(hosts)), shown)),
		"lockstep participant list " + c.here()}
}

// branchHost returns the host or participant name in an HTTP, gRPC or lockstep:// address, without credentials.
func branchHost(address string) string {
	address, _, _ = strings.Cut(address, "?")
	if _, rest, ok := strings.Cut(address, "://"); ok {
		address = rest
	}
	host, _, _ := strings.Cut(address, "/")
	return host[strings.LastIndex(host, "@")+1:]
}
