package branch

import (
	"context"
	"database/sql"
	"fmt"
	"hash/crc32"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file sums recent postings, so that a drift scan notices cheaply when one changes after it was verified.

// summer is a Restorable that sums its postings faster than by listing them.
type summer interface {
	PostedSums(ctx context.Context, db *sql.DB, fromMillis, beforeMillis int64) (map[int64]int64, error)
}

// gidLister is a Restorable that lists the gid and the branch of each posting. The lists are nil if they would be too long.
type gidLister interface {
	PostedBranches(ctx context.Context, db *sql.DB, fromMillis, beforeMillis int64) (gids, branches []string, _ error)
}

// postedSums returns a checksum of the postings of each Unix second that has any. It is only comparable with this database's earlier ones.
func (p *Participant) postedSums(ctx context.Context, fromMillis, beforeMillis int64) (map[int64]int64, error) {
	books, err := p.restorable()
	if err != nil {
		return nil, err
	}
	db := barrier.Reading(p.barrier.DB())
	if fast, ok := books.(summer); ok {
		return fast.PostedSums(ctx, db, fromMillis, beforeMillis)
	}
	sums := map[int64]int64{}
	for after := ""; ; {
		page, err := books.PostedHolds(ctx, db, fromMillis, beforeMillis, after, holdsMax)
		if err != nil || len(page) == 0 {
			return sums, err
		}
		for _, posting := range page {
			sums[posting.Since/1000] += 1 + int64(crc32.ChecksumIEEE(fmt.Append(nil, posting)))
		}
		after = page[len(page)-1].ID
	}
}
