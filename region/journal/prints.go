package journal

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"runtime"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Print is the fingerprint of one transaction's row: the first 16 bytes of SHA-256 over everything that is kept of it.
type Print [16]byte

// Sum is a sum of fingerprints modulo 2^128, with their number: two sets that differ in one row have different sums but for
// one chance in 2^128. An exclusive or would not do: pairs cancel.
type Sum struct {
	Count uint64
	hi    uint64
	lo    uint64
}

// Add adds a fingerprint.
func (s *Sum) Add(p Print) {
	var carry uint64
	s.lo, carry = bits.Add64(s.lo, binary.BigEndian.Uint64(p[8:]), 0)
	s.hi, _ = bits.Add64(s.hi, binary.BigEndian.Uint64(p[:8]), carry)
	s.Count++
}

// Join adds another sum.
func (s *Sum) Join(o Sum) {
	var carry uint64
	s.lo, carry = bits.Add64(s.lo, o.lo, 0)
	s.hi, _ = bits.Add64(s.hi, o.hi, carry)
	s.Count += o.Count
}

// SumBytes is the length of a sum on the wire.
const SumBytes = 20

// Bytes gives a sum's SumBytes: the count modulo 2^32 and the sum.
func (s Sum) Bytes() []byte {
	b := make([]byte, SumBytes)
	binary.BigEndian.PutUint32(b, uint32(s.Count))
	binary.BigEndian.PutUint64(b[4:], s.hi)
	binary.BigEndian.PutUint64(b[12:], s.lo)
	return b
}

// SumOf reads what Bytes gave.
func SumOf(b []byte) Sum {
	return Sum{Count: uint64(binary.BigEndian.Uint32(b)), hi: binary.BigEndian.Uint64(b[4:]), lo: binary.BigEndian.Uint64(b[12:])}
}

// printOf is the fingerprint of a row as it is stored. Trimmed bodies are left out on both sides by the window: it is young.
func printOf(r *engine.Row) Print {
	h := sha256.New()
	var fixed [8]byte
	num := func(v uint64) {
		binary.BigEndian.PutUint64(fixed[:], v)
		h.Write(fixed[:])
	}
	text := func(b []byte) {
		num(uint64(len(b)))
		h.Write(b)
	}
	text([]byte(r.Gid))
	for _, v := range []uint64{uint64(r.Slot), uint64(r.Mode), uint64(r.Phase), uint64(r.BegunAt), uint64(r.DecidedAt), uint64(r.FinishedAt),
		r.Decision.Seq, r.DecisionEpoch, r.Finish.Seq, r.FinishEpoch} {
		num(v)
	}
	h.Write(r.Decision.Chain[:])
	h.Write(r.Finish.Chain[:])
	text(r.Closed)
	text(r.Progress)
	var p Print
	copy(p[:], h.Sum(nil))
	return p
}

// Sums gives, by slot, the sum over the transactions that finished in [from, to) (unix ms, by the clock of whoever finished
// them). It reads the rows themselves, so that it sees what was changed behind the journal's back: the slot is the gid's, for the column
// may say anything.
func (j *database) Sums(ctx context.Context, from, to int64) (*[slot.Count]Sum, error) {
	out := &[slot.Count]Sum{}
	err := j.window(ctx, from, to, -1, func(r *engine.Row, p Print) { out[slot.Of(string(r.Gid))].Add(p) })
	if err != nil {
		return nil, fmt.Errorf("fingerprints of the journal at %s: %w", j.where, err)
	}
	return out, nil
}

// Printed is one transaction's fingerprint.
type Printed struct {
	Gid   txn.Gid
	Print Print
}

// Prints lists the fingerprints of one slot's transactions that finished in [from, to), by gid.
func (j *database) Prints(ctx context.Context, n int, from, to int64) ([]Printed, error) {
	var out []Printed
	err := j.window(ctx, from, to, n, func(r *engine.Row, p Print) { out = append(out, Printed{r.Gid, p}) })
	if err != nil {
		return nil, fmt.Errorf("fingerprints of slot %d in the journal at %s: %w", n, j.where, err)
	}
	return out, nil
}

// window calls each for every row that finished in [from, to), of one slot or (-1) of all, from one goroutine; hashing is
// spread over the cores.
func (j *database) window(ctx context.Context, from, to int64, n int, each func(*engine.Row, Print)) error {
	where, args := "WHERE body = 1 AND finished_at >= ? AND finished_at < ?", []any{from, to}
	if n >= 0 {
		where, args = where+" AND slot = ?", append(args, n)
	}
	h := newHashing(each)
	defer h.end()
	return j.eachRow(ctx, selectRow+where, args, func(rows *sql.Rows) error {
		s := &stored{}
		if err := s.scan(rows.Scan); err != nil {
			return err
		}
		h.put(&s.row)
		return nil
	})
}

// hashing hands rows in blocks to the cores.
type hashing struct {
	each  func(*engine.Row, Print)
	block []*engine.Row
	work  chan []*engine.Row
	wg    sync.WaitGroup
	mu    sync.Mutex
}

const hashBlock = 512

func newHashing(each func(*engine.Row, Print)) *hashing {
	h := &hashing{each: each, work: make(chan []*engine.Row, 4)}
	for range runtime.GOMAXPROCS(0) {
		h.wg.Go(func() {
			for block := range h.work {
				prints := make([]Print, len(block))
				for i, r := range block {
					prints[i] = printOf(r)
				}
				h.mu.Lock()
				for i, r := range block {
					h.each(r, prints[i])
				}
				h.mu.Unlock()
			}
		})
	}
	return h
}

func (h *hashing) put(r *engine.Row) {
	if h.block = append(h.block, r); len(h.block) == hashBlock {
		h.work <- h.block
		h.block = nil
	}
}

func (h *hashing) end() {
	if len(h.block) > 0 {
		h.work <- h.block
	}
	close(h.work)
	h.wg.Wait()
}

// Row reads one transaction's row as it is stored; nil when there is none.
func (j *database) Row(ctx context.Context, gid txn.Gid) (*engine.Row, error) {
	var s stored
	err := s.scan(j.read.QueryRowContext(ctx, j.d.bind(selectRow+"WHERE gid = ?"), []byte(gid)).Scan)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %q in the journal at %s: %w", string(gid), j.where, err)
	}
	return &s.row, nil
}

// FinishedBetween calls each for transactions that finished in [from, to), the oldest first, with their gids' slots. It reads at most
// limit rows, and says how many it has read and when the last of them finished (unix ms): limit of them are not the end. One
// that cannot be read is left out; see ScanFinished.
func (j *Journal) FinishedBetween(ctx context.Context, from, to int64, limit int, each func(tx *record.Tx, n int)) (read int, last int64, err error) {
	return j.ScanFinished(ctx, from, to, limit, each, func(*engine.Row, error) {})
}
