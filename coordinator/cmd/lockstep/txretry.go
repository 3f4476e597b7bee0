package main

import (
	"errors"
	"fmt"
	"net/url"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
)

type txRetryCmd struct {
	target
	Gid      *string `arg:"" optional:"" help:"The transaction's gid."`
	SetAside bool    `help:"Instead of one gid, retry every transaction with a message that is set aside. Stopped transactions are left out."`
}

// Validate requires either a gid or --set-aside.
func (c *txRetryCmd) Validate() error {
	if hasGid := c.Gid != nil; hasGid == c.SetAside {
		return errors.New(`expected either "<gid>" or --set-aside`)
	}
	return nil
}

// Run retries one transaction, or all that have a message set aside.
func (c *txRetryCmd) Run(e *env) error {
	if c.Gid != nil {
		return c.act(e, "retry", *c.Gid)
	}
	retried, err := c.retrySetAside(e)
	if err != nil {
		return fmt.Errorf("%d transactions were retried before this failure; the command is safe to repeat: %w", len(retried), err)
	}
	if p := c.printer(e); p.json {
		return p.object(admin.List{Transactions: retried})
	}
	if _, err := fmt.Fprintf(e.out, "transactions whose messages are being sent again: %d\n", len(retried)); err != nil {
		return err
	}
	if len(retried) > 0 {
		next(e.out, c.command("tx list --status committing")+"  # a transaction is listed until its messages are delivered")
	}
	return nil
}

// retrySetAside returns the transactions that it has retried, also with an error.
func (c *txRetryCmd) retrySetAside(e *env) ([]admin.Transaction, error) {
	retried := []admin.Transaction{}
	list := txListCmd{target: c.target}
	filter := url.Values{"status": {admin.SetAside}, "limit": {"1000"}}
	isIncomplete := false
	for {
		page, err := list.page(e, filter)
		if err != nil {
			return retried, fmt.Errorf("list the transactions: %w", err)
		}
		for _, listed := range page.Transactions {
			if listed.Status == "stopped" {
				continue
			}
			var tx admin.Transaction
			if err := c.in(listed.Region).post(e, "/v1/transaction/retry", url.Values{"gid": {listed.Gid}}, nil, &tx); err != nil {
				return retried, fmt.Errorf("retry %q: %w", listed.Gid, err)
			}
			tx.Branches, tx.Timeline = nil, nil // A list has no details.
			retried = append(retried, tx)
		}
		isIncomplete = isIncomplete || len(page.Warnings) > 0
		if page.NextCursor == "" {
			break
		}
		filter.Set("cursor", page.NextCursor)
	}
	if isIncomplete {
		return retried, errors.New("a region could not be listed; see the warning above")
	}
	return retried, nil
}
