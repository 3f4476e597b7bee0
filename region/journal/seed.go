package journal

import (
	"context"
	"database/sql"
	"fmt"
	"time"
)

// BecomeReplicaOf turns a copy of a region's journal into the starting point for another region. No coordinator may be using it.
// The source's published events count as received. Its identity, receipts and acknowledgements are deleted.
// own is the other region's index, or 0 for a new region. Its events in the copy count as published.
func (j *database) BecomeReplicaOf(ctx context.Context, source, own int) error {
	published, err := j.Published(ctx, source)
	if err != nil {
		return err
	}
	var marks [][]any
	for _, m := range published {
		if m.Head.Seq == 0 {
			continue
		}
		last, _, err := j.chain(ctx, source, m.Slot, m.Head.Seq-1, m.Head.Seq)
		if err != nil {
			return err
		}
		if len(last) > 0 { // Trim may have deleted it.
			m.Epoch = last[0].Epoch
		}
		marks = append(marks, m.values(time.Now().UnixMilli()))
	}
	err = j.inTx(ctx, func(tx *sql.Tx) error {
		if err := j.put(ctx, tx, markTable, "origin, slot", "epoch = new(epoch), seq = new(seq), chain = new(chain)", marks); err != nil {
			return err
		}
		for _, rows := range []string{"lockstep_published", "lockstep_ack", "lockstep_offset WHERE origin < 0 AND NOT (" + positionRows + ")"} {
			if _, err := tx.ExecContext(ctx, "DELETE FROM "+rows); err != nil {
				return err
			}
		}
		_, err := tx.ExecContext(ctx, j.d.bind("INSERT INTO lockstep_published (origin, slot, seq, chain) SELECT origin, slot, seq, chain FROM lockstep_watermark WHERE origin = ?"), own)
		return err
	})
	if err != nil {
		return fmt.Errorf("turn the journal at %s into a replica: %w", j.where, err)
	}
	return nil
}
