package ledger

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/lifecycle"
)

// This file repairs an account or a transfer from its definition or from another region.

// exported is an account's definition, or one intact transfer.
type exported struct {
	Definition lifecycle.Definition `json:"definition"`
	Rows       []transferRow        `json:"rows,omitempty"`
	Movement   string               `json:"movement,omitempty"`
	// Holds are those that the account's previous home released.
	Holds []Transfer `json:"holds,omitempty"`
}

func isReplicaRepair(do string) bool {
	return do == "row" || do == "export" || do == "import" || do == "holds"
}

// repairReplica serves the repairs that drift detection also asks of package replicated. Each is safe to repeat.
func (s Slots) repairReplica(ctx context.Context, tx *sql.Tx, raw json.RawMessage) (json.RawMessage, error) {
	var order struct {
		Do, Account, Transfer string
		Source                exported
	}
	if err := json.Unmarshal(raw, &order); err != nil {
		return nil, fmt.Errorf("%w: repair request: %w", barrier.ErrInvalid, err)
	}
	var out any
	var err error
	switch {
	case order.Do == "export":
		out, err = s.export(ctx, tx, order.Account, order.Transfer)
	case order.Do == "holds":
		err = s.restoreHolds(ctx, tx, order.Account, order.Source.Holds)
	case order.Do == "row":
		out, err = s.rewriteAccount(ctx, tx, order.Account)
	case order.Transfer != "":
		out, err = s.importTransfer(ctx, tx, order.Transfer, order.Source.Rows)
	default:
		out, err = s.importDefinition(ctx, tx, order.Account, order.Source.Definition)
	}
	if errors.Is(err, sql.ErrNoRows) {
		err = fmt.Errorf("%w: account %q or its counter-account is missing in this region", barrier.ErrRefused, order.Account)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

func (s Slots) export(ctx context.Context, tx *sql.Tx, account, transfer string) (exported, error) {
	if transfer == "" {
		w, revision, err := s.recordedWallet(ctx, tx, account)
		return exported{Definition: w.at(max(revision, 1))}, err
	}
	t, err := s.readTransfer(ctx, tx, transfer)
	if err != nil || !t.intact() {
		return exported{}, err
	}
	return exported{Rows: t.rows, Movement: t.movement()}, nil
}

// rewriteAccount rewrites an account from its local definition, and reports it before and after.
func (s Slots) rewriteAccount(ctx context.Context, tx *sql.Tx, id string) (any, error) {
	if err := s.lockAccount(ctx, tx, id); err != nil {
		return nil, err
	}
	before, err := s.storedWallet(ctx, tx, id)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return nil, err
	}
	shards, err := s.list(ctx, tx, "SELECT shard FROM {p}account WHERE id = ?", id)
	house, isHouse := houseAccount(id, before.Mode, len(shards))
	after := wallet{Account: house}
	if err == nil && !isHouse {
		after, _, err = s.recordedWallet(ctx, tx, id)
	}
	if err != nil {
		return nil, err
	}
	return map[string]wallet{"before": before, "after": after}, s.redefine(ctx, tx, after)
}

func (s Slots) importDefinition(ctx context.Context, tx *sql.Tx, id string, d lifecycle.Definition) (any, error) {
	if w, err := parseWallet(d); err != nil || w.ID != id || !w.isWallet() {
		return nil, errors.Join(fmt.Errorf("%w: the source does not define wallet %q", barrier.ErrInvalid, id), err)
	}
	if err := s.lockAccount(ctx, tx, id); err != nil {
		return nil, err
	}
	local, err := s.definitions.Get(ctx, tx, id)
	switch {
	case err != nil:
		return nil, err
	case !s.definitions.Enabled():
		return nil, fmt.Errorf("%w: the definition table is missing or inaccessible", barrier.ErrRefused)
	case local.Pending && local.Revision > 1:
		return nil, fmt.Errorf("%w: account %q has a change that is not replicated yet; scan again", barrier.ErrRefused, id)
	}
	if err := s.definitions.Put(ctx, tx, d, false); err != nil {
		return nil, err
	}
	return s.rewriteAccount(ctx, tx, id)
}

// importTransfer replaces a missing or damaged transfer. The next scan corrects any counters that then differ.
func (s Slots) importTransfer(ctx context.Context, tx *sql.Tx, id string, rows []transferRow) (any, error) {
	if !(storedTransfer{rows: rows}).intact() || rows[0].ID != id {
		return nil, fmt.Errorf("%w: the source has no intact transfer %q", barrier.ErrRefused, id)
	}
	before, err := s.readTransfer(ctx, tx, id)
	if err != nil {
		return nil, err
	}
	if before.intact() && slices.ContainsFunc(before.legs(), func(g Leg) bool { return g.Debit == Suspense(g.Currency) }) {
		return nil, fmt.Errorf("%w: transfer %q was posted through suspense in this region; settle that claim", barrier.ErrRefused, id)
	}
	err = tx.QueryRowContext(ctx, s.q("SELECT coalesce(sum("+refundAmount+"), 0) FROM {p}transfer WHERE of_id = ? AND state <> 'voided'"), id).Scan(&rows[0].Refunded)
	if err != nil {
		return nil, err
	}
	return map[string]any{"before": before.rows, "after": rows}, s.replaceTransfer(ctx, tx, id, rows)
}

// restoreHolds enters the holds that an adoption could not. Such a hold cannot have ended, except by being posted here.
func (s Slots) restoreHolds(ctx context.Context, tx *sql.Tx, account string, holds []Transfer) error {
	for _, t := range holds {
		_, _, _, err := s.TransferState(ctx, tx, t.ID)
		if errors.Is(err, sql.ErrNoRows) {
			if err = nil; slices.ContainsFunc(t.Legs, func(g Leg) bool { return g.Debit == account || g.Credit == account }) {
				err = s.HoldCopy(ctx, tx, t)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Details is for package branch. It returns one transfer if that is named, and otherwise the postings of an account.
func (s Slots) Details(ctx context.Context, db *sql.DB, account, transfer string, sinceMillis int64) (_ any, err error) {
	tx, err := Wallets(s).beginRead(ctx, db)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	if transfer != "" {
		return s.export(ctx, tx, account, transfer)
	}
	type posting struct {
		Gid    string `json:"gid,omitempty"`
		Branch string `json:"branch,omitempty"`
		Net    int64  `json:"net"`
		Recent bool   `json:"recent,omitempty"`
	}
	postings := map[string]posting{}
	return postings, s.eachTransfer(ctx, tx, "id IN (SELECT transfer_id FROM {p}entry WHERE account = ?)", []any{account}, func(t storedTransfer) {
		p := posting{Gid: t.rows[0].Gid, Branch: t.rows[0].Branch, Recent: t.recent(sinceMillis)}
		for _, r := range t.rows {
			p.Net += r.Minor * int64(oneIf(r.Credit == account)-oneIf(r.Debit == account))
		}
		postings[t.rows[0].ID] = p
	})
}
