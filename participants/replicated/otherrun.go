package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"path"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/projection"
)

// This file repairs the replicas of a failed region. That region has posted a transaction whose record it never replicated, and the
// new owner has then committed the same gid with other plans or payloads. The owner's record stands, because the homes have posted it.
//
// A confirm cannot be undone, so the state is computed again. After a compaction that is impossible, but the replica then has
// the same postings as its home, and the next repair imports the state.

// replacePosted gives a replica the branch of a transaction's record. confirmPath is "" if the coordinator is older.
func (s *store) replacePosted(ctx context.Context, tx *sql.Tx, k barrier.BranchKey, confirmPath string, payload []byte) (map[string]any, error) {
	was, err := s.entry(ctx, tx, k, s.forUpdate())
	if err != nil {
		return nil, err
	}
	name := was.Handler
	if route, _, _ := strings.Cut(confirmPath, "?"); route != "" {
		name = strings.TrimPrefix(path.Dir(route), "/")
	}
	want, err := s.wantedEntry(name, k, payload)
	if err != nil {
		return nil, err
	}
	if was.State != posted || was.damaged || was.isFor(want) && was.Payload == want.Payload {
		return s.rewrite(ctx, tx, was.Account, func(*account) error { return nil })
	}
	if _, err := s.rewrite(ctx, tx, was.Account, func(a *account) error { return a.unpost(ctx, was) }); err != nil {
		return nil, err
	}
	want.BegunBy = was.label()
	return s.rewrite(ctx, tx, want.Account, func(a *account) error {
		if err := a.requireIntactReplica(ctx); err != nil {
			return err
		}
		if a.Folds == 0 || a.id != was.Account {
			return a.move(want, posted)
		}
		// The state still has the old version, and must not get both.
		a.Posted += want.fingerprint()
		a.Postings++
		a.notePosting(want)
		a.putEntry(want, posted)
		return nil
	})
}

// removePosted takes a posting out of a replica. An operator has decided that, because no record names it and its home lacks it.
// In the answer, needs_import means that the state may include the posting until it is imported from the home.
func (s *store) removePosted(ctx context.Context, tx *sql.Tx, k barrier.BranchKey, id string) (map[string]any, error) {
	var needsImport bool
	answer, err := s.rewrite(ctx, tx, id, func(a *account) error {
		needsImport = a.Folds > 0
		stored, err := s.entries(ctx, tx, []barrier.BranchKey{k})
		was := stored[k]
		switch {
		case err != nil:
			return err
		case was.folded:
			return fmt.Errorf("%w: branch %s of %s is compacted at account %q, so it cannot be removed; nothing has changed", barrier.ErrRefused, k.Branch, k.Gid, id)
		case was.State == absent: // This is a repeat, unless the entry is lost.
			return a.verifyEntries(ctx, posted)
		case was.State != posted || was.damaged || was.Account != id:
			return fmt.Errorf("%w: branch %s of %s is no intact posting of account %q", barrier.ErrRefused, k.Branch, k.Gid, id)
		}
		return a.unpost(ctx, was)
	})
	if err != nil {
		return nil, err
	}
	answer["needs_import"] = needsImport
	return answer, nil
}

func (a *account) unpost(ctx context.Context, e entry) error {
	if err := a.requireIntactReplica(ctx); err != nil {
		return err
	}
	a.Posted -= e.fingerprint()
	a.Postings--
	a.putEntry(e, absent)
	if tables, ok := a.store.projection.(projection.HistoryTables); ok {
		if err := tables.RemoveHistoryRows(ctx, a.tx, e.key()); err != nil {
			return err
		}
	}
	if a.Folds > 0 {
		return nil
	}
	return a.rebuild(ctx, a.Opening)
}

func (a *account) requireIntactReplica(ctx context.Context) error {
	home, err := a.store.isHome(ctx, a.tx, a.id)
	if err != nil {
		return err
	}
	if home {
		return fmt.Errorf("%w: this is the home of account %q, and only a replica can change a posting", barrier.ErrRefused, a.id)
	}
	return a.verifyEntries(ctx, posted, pending)
}
