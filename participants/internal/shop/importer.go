package shop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

const (
	branchImport = "import"
	importPage   = 200
	importBytes  = 400 << 10
)

// importState fills an unused account. It adds to counters and sets, so it commutes with the branches that follow it.
var importState = locking(func(a account, p posting) error {
	if p.State == nil || !a.unused() {
		return errAccountExists
	}
	return nil
}, func(a *account, p posting) {
	for _, e := range p.State.Events {
		a.Events = a.Events.with(e)
	}
	a.Deposited += p.State.Deposited
	a.Received += p.State.Received
	a.Spent += p.State.Spent
	a.Points += p.State.Points
})

func (a account) unused() bool { return string(encode(a)) == "{}" }

// Importer copies a single-region service's data through global transactions. It skips an account that is already equal,
// refuses one that differs, and reads back what it writes.
//
// Add the orders first and the merchants last. No payment succeeds before its merchant is open, so none repeats an order that is still missing.
type Importer struct {
	Participant string
	Coordinator Coordinator
	// DryRun only looks for conflicts.
	DryRun bool
	// Written and Present count accounts.
	Written, Present int

	queue []step
	bytes int
	// flows has the sums of the orders so far, by buyer's and merchant's account.
	flows map[string]flow
}

type flow struct{ paid, refunded int64 }

// OpenedAccount is a buyer, merchant or article to import.
type OpenedAccount struct {
	Kind, ID, Currency, Status string
	Available, Sold, Points    int64
}

// AddAccount takes a buyer's or merchant's payments and refunds from the orders. Any other movement counts as a deposit.
func (im *Importer) AddAccount(ctx context.Context, in OpenedAccount) error {
	named := target{in.Kind, in.ID}
	if err := named.check(kindBuyer, kindMerchant, kindArticle); err != nil {
		return fmt.Errorf("%s %q: %w", in.Kind, in.ID, err)
	}
	id, opened := named.account(), opening{Currency: in.Currency}
	f := im.flows[id]
	a := account{Spent: f.paid + in.Sold, Received: f.refunded, Points: in.Points}
	if in.Kind == kindMerchant {
		a = account{Received: f.paid, Spent: f.refunded, Deposited: in.Available - f.paid + f.refunded}
	} else {
		opened.Balance = in.Available + a.Spent - a.Received
	}
	im.log(&a, operation{Account: id, Open: &opened}, "")
	if cmp.Or(in.Status, statusOpen) != statusOpen {
		im.log(&a, operation{Account: id, Status: in.Status}, "")
	}
	return im.add(ctx, id, a)
}

// log adds a committed operation. Without a gid it gets that of its first attempt.
func (im *Importer) log(a *account, op operation, gid string) {
	a.Events = a.Events.with(event{operation: op, Gid: cmp.Or(gid, op.gid(im.Participant, 0)), Imported: true})
}

func (im *Importer) add(ctx context.Context, id string, a account) error {
	im.queue = append(im.queue, step{branchImport, posting{Account: id, State: &a}})
	im.bytes += len(encode(a))
	if len(im.queue) < importPage && im.bytes < importBytes {
		return nil
	}
	return im.Flush(ctx)
}

// Flush writes and verifies the accounts that were added.
func (im *Importer) Flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	missing, err := im.missing(ctx, im.queue)
	im.Present += len(im.queue) - len(missing)
	im.queue, im.bytes = nil, 0
	if err != nil || len(missing) == 0 || im.DryRun {
		return err
	}
	tx := newTransaction(im.Participant, missing...)
	tx.Options.Durability = client.Global
	state, err := im.Coordinator.Execute(ctx, tx, client.Settled)
	if err != nil {
		return fmt.Errorf("transaction %s: %w", tx.Gid, err)
	}
	if left, err := im.missing(ctx, missing); err != nil || len(left) > 0 {
		return cmp.Or(err, fmt.Errorf("transaction %s has not written %d accounts: %s", tx.Gid, len(left), state.GetReason()))
	}
	im.Written += len(missing)
	return nil
}

// missing returns the steps whose accounts are unused.
func (im *Importer) missing(ctx context.Context, steps []step) (left []step, _ error) {
	if len(steps) == 0 {
		return nil, nil
	}
	request := &client.ReadRequest{Participant: im.Participant}
	for _, s := range steps {
		request.Accounts = append(request.Accounts, s.Account)
	}
	values, err := im.Coordinator.Read(ctx, request)
	if err != nil || len(values) != len(steps) {
		return nil, fmt.Errorf("read the payment service's accounts: %w", cmp.Or(err, errors.New("the answer is incomplete")))
	}
	for i, s := range steps {
		switch found, err := snapshotOf(values[i]); {
		case err != nil || found.missing(nil) != nil:
			return nil, asProblem(cmp.Or(err, found.missing(nil)), s.Account)
		case found.format < joinedFormat:
			return nil, fmt.Errorf("participant %s has data format %d; an import requires lockstep-participants payments with format %d", im.Participant, found.format, joinedFormat)
		case found.unused():
			left = append(left, s)
		case found.Holds > 0:
			return nil, fmt.Errorf("account %q has an open transaction; repeat the import when it has ended", s.Account)
		case digest(found.account) != digest(s.State):
			return nil, fmt.Errorf("the payment service already has account %q with other content; import before you open or use any of these accounts", s.Account)
		}
	}
	return left, nil
}
