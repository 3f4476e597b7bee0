package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/format"
)

// checkFormats checks every participant format in the given databases. It runs before the first migration, so that a
// refusal leaves all of the databases unchanged.
func checkFormats(ctx context.Context, barrierSchema string, addresses ...string) error {
	for _, address := range addresses {
		db, d, err := sqldb.Open(ctx, address)
		if err != nil {
			return err
		}
		if err := errors.Join(
			barrier.CheckFormat(ctx, db, d.Dialect, barrierSchema),
			ledger.CheckFormat(ctx, db, d.Dialect, ledger.Options{}),
			d.CheckFormat(ctx, db, format.Payment, format.Merchant, format.Inventory, format.Points, format.ReplacingReplicated, format.AuditedShop, format.JoinedGateway),
			db.Close(),
		); err != nil {
			return err
		}
	}
	return nil
}

// explainJoined adds the remedy to an older service's refusal of a database that checkFormats has accepted.
func explainJoined(err error) error {
	if errors.Is(err, format.ErrNewer) {
		return fmt.Errorf("%w; if the database belongs to lockstep-participants payments, use that command", err)
	}
	return err
}
