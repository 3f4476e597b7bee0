package schedules

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the participant whose rows SQL rejects, and whose transfers send messages to the outside service.
// Each region is the first home of one customer. The transfers are orders, so their money is checked like that of the payments.

const (
	customers = "customers"
	// customerPrefix names a customer's free amount, and heldPrefix its held amount.
	customerPrefix = "customer "
	heldPrefix     = "held of customer "
	transferEvery  = 2 * time.Second
)

var customerTransfer = protocol{"customer transfer", false, (*player).transferBetweenCustomers, func(o *order) map[string]int64 {
	return map[string]int64{customerPrefix + o.from: -o.amount, customerPrefix + o.to: o.amount}
}}

// promptReconnect lets a client reach a coordinator soon after its restart.
var promptReconnect = client.WithDialOptions(grpc.WithConnectParams(grpc.ConnectParams{
	Backoff: backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}, MinConnectTimeout: answerLimit}))

func (s Schedule) hasCustomers() bool {
	return s.hasStanding(outsideService) || s.hasStanding(rejectedRow)
}

// customerOf returns the customer in one of a region's initial slots.
func (s Schedule) customerOf(region int) string {
	for n := 0; ; n++ {
		if id := fmt.Sprint("customer", n); slot.Of(id)%s.Regions == region {
			return id
		}
	}
}

// rejectedIn returns the customer whose row a region rejects, or "". It is that of the next region, which this one may have to take over.
func (s Schedule) rejectedIn(region int) string {
	if !s.hasStanding(rejectedRow) {
		return ""
	}
	return s.customerOf((region + 1) % s.Regions)
}

func (p *player) customersURL(region int) string {
	return "http://" + p.standing.customers[region].Addr
}

func (p *player) startCustomers(ctx context.Context) (err error) {
	for _, region := range p.d.All() {
		coordinator, err := client.Dial(region.GRPC[0], promptReconnect)
		if err != nil {
			return fmt.Errorf("connect to the coordinator of %s: %w", region.Name, err)
		}
		p.closers = append(p.closers, coordinator.Close)
		p.standing.coordinators = append(p.standing.coordinators, coordinator)
	}
	p.standing.customers, err = p.startSidecars(ctx, customers)
	return err
}

func (p *player) openCustomers(ctx context.Context) error {
	for i, region := range p.d.All() {
		id := p.rejectedIn(i)
		if id == "" {
			continue
		}
		missingParent := fmt.Sprintf("CREATE TRIGGER missing_parent BEFORE INSERT ON wallets WHEN NEW.id = '%s' BEGIN SELECT RAISE(ABORT, 'its parent is missing'); END", id)
		if err := bench.Query(ctx, p.sidecarDatabase(customers, region.Name), missingParent, nil, nil); err != nil {
			return fmt.Errorf("make %s reject the row of %s: %w", region.Name, id, err)
		}
	}
	for i := range p.Regions {
		id := p.customerOf(i)
		p.opening[customerPrefix+id], p.opening[heldPrefix+id] = proc.Deposit, 0
		account := map[string]any{"id": id, "row": map[string]int64{"free": proc.Deposit}}
		if err := p.retry(ctx, func() error { return p.call(ctx, p.customersURL(i)+"/accounts", nil, account, nil) }); err != nil {
			return fmt.Errorf("open %s: %w", id, err)
		}
	}
	return nil
}

// sendTransfers is a client. The amounts vary, so that a lost round of transfers does not cancel out.
func (p *player) sendTransfers(ctx context.Context) {
	for n := 0; bench.Sleep(ctx, transferEvery) == nil; n++ {
		o := p.newOrder(customerTransfer, p.customerOf(n%p.Regions), p.customerOf((n+1)%p.Regions), 1+int64(n%7))
		if p.sendToBalancer(ctx, o) == history.Committed {
			p.count(countOf(customerTransfer))
		}
	}
}

func (p *player) transferBetweenCustomers(ctx context.Context, o *order, region int) (history.Value, error) {
	branch := func(name, account string) client.Branch {
		base := "lockstep://" + customers + "/" + name
		return client.Branch{ID: name, Try: base + "/try", Confirm: base + "/confirm", Cancel: base + "/cancel",
			Payload: fmt.Appendf(nil, `{"account":%q,"amount":%d}`, account, o.amount)}
	}
	tx := client.Tx{Gid: o.Key, Branches: []client.Branch{branch("pay", o.from), branch("receive", o.to)}, Options: client.Options{Timeout: timeoutSeconds * time.Second}}
	if p.hasStanding(outsideService) {
		tx.Messages = []client.Message{p.standing.receiver.messageOf(o.Key)}
	}
	state, err := p.standing.coordinators[region].Execute(ctx, tx, client.Decided)
	if isStoppedBySuite := ctx.Err() != nil && status.Code(err) == codes.Canceled; isStoppedBySuite { // No coordinator has answered.
		return history.None, err
	}
	return outcome(state, err)
}

// addCustomerBalances reads a region's own table. It asks the sidecar for the account whose row that table must lack.
func (p *player) addCustomerBalances(ctx context.Context, region int, into map[string]int64) error {
	var id string
	var free, held int64
	hasRejected, rejected := false, p.rejectedIn(region)
	if err := bench.Query(ctx, p.sidecarDatabase(customers, regionNames[region]), "SELECT id, free, held FROM wallets", []any{&id, &free, &held}, func() {
		into[customerPrefix+id], into[heldPrefix+id] = free, held
		hasRejected = hasRejected || id == rejected
	}); err != nil {
		return fmt.Errorf("read the customers of %s: %w", regionNames[region], err)
	}
	if hasRejected {
		return fmt.Errorf("%w: %s has a row of %s", ErrNoEffect, regionNames[region], rejected)
	}
	if rejected == "" {
		return nil
	}
	var account struct{ Row struct{ Free, Held int64 } }
	if err := p.call(ctx, p.customersURL(region)+"/accounts/"+rejected, nil, nil, &account); err != nil {
		return fmt.Errorf("read %s in %s: %w", rejected, regionNames[region], err)
	}
	into[customerPrefix+rejected], into[heldPrefix+rejected] = account.Row.Free, account.Row.Held
	return nil
}
