package journal

import (
	"database/sql"
	"fmt"
	"math"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// stored is a row as it was read. Any cell may have been changed behind the journal's back: one that cannot be read keeps no other row from
// being read, and reads as a value that no sound row has, so that the row's fingerprint tells and no chain proves it.
type stored struct {
	id   int64
	row  engine.Row
	body int
	bad  string // what cannot be read; tx says it
	// summary is the progress column of a trimmed row; see record.Tx.Summary.
	summary []byte
}

// noByte is a mode or a phase that is none.
const noByte = math.MaxUint8

func (s *stored) scan(scan func(...any) error) error {
	r := &s.row
	var gid []byte
	var mode, phase int64
	var finishedAt sql.NullInt64
	var seqs, epochs [2]sql.NullInt64
	var chains [2][]byte
	if err := scan(&s.id, &gid, &r.Slot, &mode, &phase, &r.BegunAt, &r.DecidedAt, &finishedAt,
		&seqs[0], &epochs[0], &chains[0], &seqs[1], &epochs[1], &chains[1], &s.body, &r.Closed, &r.Progress); err != nil {
		return err
	}
	r.Gid, r.Mode, r.Phase, r.FinishedAt = txn.Gid(gid), txn.Mode(byteOf(mode)), txn.Phase(byteOf(phase)), finishedAt.Int64
	r.DecisionEpoch, r.FinishEpoch = uint64(epochs[0].Int64), uint64(epochs[1].Int64)
	for i, h := range []*record.Head{&r.Decision, &r.Finish} {
		h.Seq = uint64(seqs[i].Int64)
		if n := len(chains[i]); n != 0 && n != len(h.Chain) {
			s.bad = fmt.Sprintf("a chain has %d bytes", n)
			for k := range h.Chain {
				h.Chain[k] = math.MaxUint8
			}
			continue
		}
		copy(h.Chain[:], chains[i])
	}
	if s.body != 1 && len(r.Closed) > 0 {
		s.bad, r.Mode = "it has bodies, and is marked as if it had none", noByte
	} else if s.body == 0 {
		s.summary = r.Progress
		r.Progress = nil
	}
	return nil
}

func byteOf(n int64) uint8 {
	if n < 0 || n > noByte {
		return noByte
	}
	return uint8(n)
}
