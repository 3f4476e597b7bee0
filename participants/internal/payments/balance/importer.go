package balance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

const (
	importPage  = 200
	importBytes = 400 << 10
)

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

	queue []core.BranchCall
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
	if err := named.check(core.KindBuyer, core.KindMerchant, core.KindArticle); err != nil {
		return fmt.Errorf("%s %q: %w", in.Kind, in.ID, err)
	}
	id, opened := named.account(), core.Opening{Currency: in.Currency}
	f := im.flows[id]
	a := core.Account{Spent: f.paid + in.Sold, Received: f.refunded, Points: in.Points}
	if in.Kind == core.KindMerchant {
		a = core.Account{Received: f.paid, Spent: f.refunded, Deposited: in.Available - f.paid + f.refunded}
	} else {
		opened.Balance = in.Available + a.Spent - a.Received
	}
	im.log(&a, core.Operation{Account: id, Open: &opened}, "")
	if cmp.Or(in.Status, core.StatusOpen) != core.StatusOpen {
		im.log(&a, core.Operation{Account: id, Status: in.Status}, "")
	}
	return im.add(ctx, id, a)
}

// log adds a committed operation. Without a gid it gets that of its first attempt.
func (im *Importer) log(a *core.Account, op core.Operation, gid string) {
	a.Events = a.Events.With(core.Event{Operation: op, Gid: cmp.Or(gid, op.GidOf(im.Participant, 0)), Imported: true})
}

func (im *Importer) add(ctx context.Context, id string, a core.Account) error {
	im.queue = append(im.queue, core.BranchCall{Branch: core.BranchImport, Posting: core.Posting{Account: id, State: &a}})
	im.bytes += len(core.Encode(a))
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
func (im *Importer) missing(ctx context.Context, steps []core.BranchCall) (left []core.BranchCall, _ error) {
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
		switch found, err := core.SnapshotOf(values[i]); {
		case err != nil || found.Missing(nil) != nil:
			return nil, asProblem(cmp.Or(err, found.Missing(nil)), s.Account)
		case found.Format < core.JoinedFormat:
			return nil, fmt.Errorf("participant %s has data format %d; an import requires lockstep-participants payments with format %d", im.Participant, found.Format, core.JoinedFormat)
		case found.Unused():
			left = append(left, s)
		case found.Holds > 0:
			return nil, fmt.Errorf("account %q has an open transaction; repeat the import when it has ended", s.Account)
		case core.Digest(found.Account) != core.Digest(s.State):
			return nil, fmt.Errorf("the payment service already has account %q with other content; import before you open or use any of these accounts", s.Account)
		}
	}
	return left, nil
}
