package storerecovery

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file restores what a database knows of the deployment: its data format, its fences and its homes.

const (
	// requestTimeout allows for a request that reads all accounts of a slot.
	requestTimeout = 5 * time.Minute
	answerBytesMax = 256 << 20
)

func (r *recovery) client(endpoint string) protocol.Client {
	patient := *r.Witness.Participants
	patient.Timeout = requestTimeout
	return protocol.Client{HTTP: &patient, Endpoint: participantstore.URL(endpoint)}
}

// send calls a participant.
func (r *recovery) send(ctx context.Context, method, endpoint, path string, body []byte) ([]byte, error) {
	return r.client(endpoint).Do(ctx, method, path, body)
}

func (r *recovery) prepare(ctx context.Context) error {
	for _, database := range r.databases {
		endpoint := database.Endpoints[r.Region]
		if database.Format > 0 {
			if err := r.client(endpoint).Post(ctx, protocol.Format, map[string]int{"version": database.Format}, nil); err != nil {
				return fmt.Errorf("record data format %d: %w", database.Format, err)
			}
		}
		if err := r.setFences(ctx, &database); err != nil {
			return fmt.Errorf("set the fences of %s: %w", database.Name, err)
		}
	}
	return nil
}

func (r *recovery) setFences(ctx context.Context, database *registry.Participant) error {
	endpoint := database.Endpoints[r.Region]
	if database.Movable() {
		return r.client(endpoint).Post(ctx, storecheck.Path, storecheck.Request{Do: storecheck.DoHomes, Homes: homesOf(r.owners, r.Region)}, nil)
	}
	fences := make([]map[string]int64, len(r.owners))
	for n, owner := range r.owners {
		fences[n] = map[string]int64{"slot": int64(n), "epoch": int64(owner.Epoch)}
	}
	return r.client(endpoint).Post(ctx, protocol.Fence, fences, nil)
}

// homesOf turns the policy limit into block, because the database has lost how much of each cap is used.
func homesOf(owners *slot.Map, region string) []storecheck.Home {
	homes, unrecovered := make([]storecheck.Home, len(owners)), owners.Unrecovered()
	for n, owner := range owners {
		homes[n] = storecheck.Home{Slot: n, Epoch: int64(owner.Epoch), Here: owner.Region == region}
		switch {
		case !homes[n].Here, owner.Risk.Policy == "":
		case !owner.AtRiskFrom(unrecovered): // The policy has ended, and no coordinator would lift it again.
		case owner.Risk.Policy == slot.Allow:
			homes[n].Risk = string(slot.Allow)
		default:
			homes[n].Risk = string(slot.Block)
		}
	}
	return homes
}
