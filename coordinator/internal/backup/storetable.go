package backup

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file reads and writes lockstep_store in a restored database.

// parameter stands for a statement's only argument.
func (d *database) parameter() string {
	if d.engine == postgres {
		return "$1"
	}
	return "?"
}

func (d *database) writeIdentity(ctx context.Context, identity storecheck.Identity) error {
	detail, err := json.Marshal(identity)
	if err != nil {
		return err
	}
	return d.exec(ctx, "UPDATE "+d.barrierTable("lockstep_store")+" SET detail = "+d.parameter()+" WHERE name = 'identity'", string(detail))
}

func (d *database) hasStoreTable(ctx context.Context) (bool, error) {
	table := d.barrierTable("lockstep_store")
	countTables := map[string]string{
		sqlite:   "SELECT count(*) FROM sqlite_master WHERE name = '" + table + "'",
		postgres: "SELECT count(to_regclass('" + table + "'))",
		mysql:    "SELECT count(*) FROM information_schema.tables WHERE table_schema = '" + d.barrier + "' AND table_name = 'lockstep_store'",
	}[d.engine]
	var tables int
	err := d.queryRow(ctx, countTables, &tables)
	return tables > 0, err
}

// readIdentity returns the zero Identity if the database has none, as with an older SDK.
func (d *database) readIdentity(ctx context.Context) (identity storecheck.Identity, _ error) {
	if exists, err := d.hasStoreTable(ctx); !exists {
		return identity, err
	}
	var detail []byte
	switch err := d.queryRow(ctx, "SELECT detail FROM "+d.barrierTable("lockstep_store")+" WHERE name = 'identity'", &detail); {
	case errors.Is(err, sql.ErrNoRows):
		return identity, nil
	case err != nil:
		return identity, err
	}
	err := json.Unmarshal(detail, &identity)
	return identity, err
}
