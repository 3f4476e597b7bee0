package arbiter

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file stores the operators' intentions beside the roster.

const intentionsKey = tablePrefix + survival.Table + "/" + survival.IntentionsKey

// Orders are the roster and the intentions at one moment.
type Orders struct {
	Roster     survival.Roster
	Intentions survival.Intentions
	// RosterRow is that of Arbiter.Roster.
	RosterRow     In
	intentionsRev int64
}

// Orders reads both rows linearizably.
func (a *Arbiter) Orders(ctx context.Context) (Orders, error) {
	orders := Orders{RosterRow: In{survival.Table, Row{Key: survival.RosterKey}}}
	response, err := a.cli.Txn(ctx).Then(clientv3.OpGet(rosterKey), clientv3.OpGet(intentionsKey)).Commit()
	if err != nil {
		return orders, fmt.Errorf("read the roster: %w", err)
	}
	for _, kv := range response.Responses[0].GetResponseRange().GetKvs() {
		orders.RosterRow.Value, orders.RosterRow.Rev = kv.Value, kv.ModRevision
		if orders.Roster, err = decodeRoster(kv.Value, response.Header.Revision-kv.ModRevision); err != nil {
			return orders, err
		}
	}
	for _, kv := range response.Responses[1].GetResponseRange().GetKvs() {
		orders.intentionsRev = kv.ModRevision
		if err := json.Unmarshal(kv.Value, &orders.Intentions); err != nil {
			return orders, fmt.Errorf("decode the operators' intentions: %w", err)
		}
	}
	return orders, nil
}

// ChangeOrders applies change to a new reading until it can write both rows. The roster gets a new revision even if it is unchanged.
//
// It writes the decoded roster. A restored arbiter is recognized by its row's age, so writing the stored one back would make it trusted.
func (a *Arbiter) ChangeOrders(ctx context.Context, change func(*Orders) error) error {
	return a.changeRows(ctx, change, func(o *Orders) []In {
		o.RosterRow.Value = []byte(mustJSON(o.Roster))
		return []In{o.intentionsRow(), o.RosterRow}
	})
}

// ChangeIntentions is ChangeOrders that leaves the roster's revision alone. It is for a step that will still compare it.
func (a *Arbiter) ChangeIntentions(ctx context.Context, change func(*survival.Intentions)) error {
	apply := func(o *Orders) error { change(&o.Intentions); return nil }
	return a.changeRows(ctx, apply, func(o *Orders) []In { return []In{o.intentionsRow()} })
}

func (o *Orders) intentionsRow() In {
	return In{survival.Table, Row{Key: survival.IntentionsKey, Value: []byte(mustJSON(o.Intentions)), Rev: o.intentionsRev}}
}

func (a *Arbiter) changeRows(ctx context.Context, change func(*Orders) error, rows func(*Orders) []In) error {
	for {
		orders, err := a.Orders(ctx)
		if err != nil {
			return err
		}
		if err := change(&orders); err != nil {
			return err
		}
		if _, err := a.PutAll(ctx, rows(&orders)...); !errors.Is(err, ErrChanged) {
			return err
		}
	}
}
