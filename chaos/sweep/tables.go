package sweep

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/sdktables"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/seed"
)

// tables reads and alters one region's participant database.
type tables interface {
	Read(ctx context.Context, region string) (check.Book, error)
	Plant(ctx context.Context, class seed.Class, at seed.Target, rnd *rand.Rand) (seed.Planted, error)
	Undo(ctx context.Context, p seed.Planted) error
	BackUp(ctx context.Context) (restore func() (lost map[string]bool, err error), err error)
}

func (w *world) openTables(ctx context.Context, region int) (tables, error) {
	conn, r := w.wallets[region], w.d.Regions[region]
	if p := w.o.Participant; p != nil {
		return sdktables.Open(ctx, conn.db, conn.d, r.Barrier, p, w.d.IsAdopted)
	}
	return ledgerTables{conn, r}, nil
}

// readBook returns a region's book, with the try rows that injected drift has removed permanently. The checkers then require every other row.
func (w *world) readBook(ctx context.Context, region int) (check.Book, error) {
	b, err := w.tables[region].Read(ctx, w.d.Regions[region].Name)
	for _, s := range w.seeds {
		try := check.Row{Gid: s.Gid, Branch: s.Branch, Op: "try", Reason: "try"}
		if s.Planted.LostTry && s.Region == b.Region && !slices.Contains(b.Rows, try) {
			b.Rows = append(b.Rows, try)
		}
	}
	return b, err
}

// ledgerTables are the reference wallet's tables.
type ledgerTables struct {
	conn   db
	region *proc.Region
}

func (t ledgerTables) Read(ctx context.Context, region string) (check.Book, error) {
	return check.ReadBook(ctx, region, t.region.DB, t.region.Barrier)
}

func (t ledgerTables) Plant(ctx context.Context, class seed.Class, at seed.Target, rnd *rand.Rand) (seed.Planted, error) {
	return seed.Plant(ctx, t.conn.db, t.conn.d, class, at, rnd)
}

func (t ledgerTables) Undo(ctx context.Context, p seed.Planted) error {
	return seed.Undo(ctx, t.conn.db, t.conn.d, p, t.region.Barrier)
}

func (t ledgerTables) BackUp(ctx context.Context) (func() (map[string]bool, error), error) {
	backup, err := seed.BackUp(ctx, t.conn.db, t.conn.d, t.region.Barrier)
	return func() (map[string]bool, error) {
		return seed.Rewind(ctx, t.conn.db, t.conn.d, t.region.Barrier, backup)
	}, err
}

// ClassesFor returns the classes to inject into p: those asked for, or all that apply if none were.
// It fails if the sweep cannot alter p's tables or a class does not apply. A nil p is the reference wallet.
func ClassesFor(p *proc.Participant, asked []string) ([]string, error) {
	if p == nil {
		return asked, nil
	}
	if p.Replicated == nil {
		return nil, errors.New("the drift sweep requires participant.replicated in the topology file; see docs/chaos.md")
	}
	var all []string
	for i := range classes {
		id := string(classes[i].id)
		if !classes[i].adds {
			all = append(all, id)
		} else if slices.Contains(asked, id) {
			return nil, fmt.Errorf("scenario R%s stores a branch twice, which the primary key of replicated accounts prevents; R06 covers a balance that moved twice", id[1:])
		}
	}
	if len(asked) > 0 {
		return asked, p.Valid()
	}
	return all, p.Valid()
}

// agedOut returns the seed behind an account's finding, or nil. Once a transaction is older than the scan window, an
// unrepaired entry of a replicated account is reported under that account.
func (w *world) agedOut(f *finding) *Seed {
	for _, s := range w.seeds {
		if w.o.Participant != nil && s.class.person && !s.Found.IsZero() && f.Gid == "" && f.Region == s.Region && f.Account == s.Account {
			return s
		}
	}
	return nil
}
