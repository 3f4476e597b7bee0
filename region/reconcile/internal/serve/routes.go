// Package serve answers a scan's requests about one region's journal and topic.
package serve

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Served is what a coordinator answers of its region's journal.
type Served struct {
	Journal *journal.Journal
	// Index of the own region.
	Index int
	// Live says whether the region's coordinators have a transaction under way; nil where nobody can say. An error that is
	// record.ErrCorrupt says that they have a record of it that cannot be read.
	Live func(ctx context.Context, gid string) (bool, error)
	// LiveIn calls each for all transactions of a slot that they have under way, and whose records can be read; nil: Live is asked for each.
	LiveIn func(ctx context.Context, n int, each func(gid string)) error
	// Keeps is how long a transaction that has ended is remembered; 0: for ever.
	Keeps time.Duration
	// Bodies is how long it is remembered whole, so that it can be compared; 0: for ever.
	Bodies time.Duration
	// AwaitsScans, unless nil, reports whether the journal is trimmed by Checkpoint.TrimCutoff.
	AwaitsScans func() bool
	// Topic is the region's own; nil: its outbox cannot be compared with it.
	Topic Topic
	// TopicIsOptional means that replication does not depend on the topic. A scan is then complete although the topic cannot be read.
	TopicIsOptional bool
	// Audited is called after a repair; nil for nobody.
	Audited func(ctx context.Context, act string, err error, args ...any)
}

// finishedMax bounds one answer.
const finishedMax = 5000

// Mount adds the routes below /v1/drift. The caller decides who may use them.
func (s *Served) Mount(mux *http.ServeMux) {
	s.mountWindows(mux)
	s.mountLookups(mux)
	handleBody(mux, "/v1/drift/publish", questionBytes, func(r *http.Request, u messages.Unsent) (any, error) {
		n, err := s.publish(r.Context(), u)
		if s.Audited != nil {
			s.Audited(r.Context(), "drift publish", err, "slot", u.Slot, "events", n)
		}
		return map[string]int{"published": n}, err
	})
	mux.HandleFunc("POST /v1/drift/restore", s.restore)
}

// mountWindows adds the questions about a span of time.
func (s *Served) mountWindows(mux *http.ServeMux) {
	handleWindow(mux, "/v1/drift/outbox", func(r *http.Request, from, to int64) (any, error) { return s.outbox(r.Context(), from, to) })
	handleWindow(mux, "/v1/drift/sums", func(r *http.Request, from, to int64) (any, error) {
		if err := s.has(r.Context(), from); err != nil {
			return nil, err
		}
		sums, err := s.Journal.Sums(r.Context(), from, to)
		if err != nil {
			return nil, err
		}
		out := make(binaryAnswer, 0, slot.Count*journal.SumBytes)
		for _, sum := range sums {
			out = append(out, sum.Bytes()...)
		}
		return out, nil
	})
	handleWindow(mux, "/v1/drift/checksums", func(r *http.Request, from, to int64) (any, error) {
		if err := s.has(r.Context(), from); err != nil {
			return nil, err
		}
		return s.Journal.Checksums(r.Context(), from, to)
	})
	handleWindow(mux, "/v1/drift/prints", func(r *http.Request, from, to int64) (any, error) {
		n, err := strconv.Atoi(r.URL.Query().Get("slot"))
		if err != nil || n < 0 || n >= slot.Count {
			return nil, badQuestion{fmt.Errorf("slot must be a number from 0 to %d", slot.Count-1)}
		}
		if err := s.has(r.Context(), from); err != nil {
			return nil, err
		}
		prints, err := s.Journal.Prints(r.Context(), n, from, to)
		out := map[string]string{}
		for _, p := range prints {
			out[string(p.Gid)] = hex.EncodeToString(p.Print[:])
		}
		return out, err
	})
	handleWindow(mux, "/v1/drift/reach", func(r *http.Request, from, to int64) (any, error) {
		transactions, err := strconv.Atoi(r.URL.Query().Get("transactions"))
		if err != nil || transactions < 1 {
			return nil, badQuestion{errors.New("transactions must be a positive number")}
		}
		return s.Journal.Reach(r.Context(), from, to, transactions)
	})
	handleWindow(mux, "/v1/drift/finished", func(r *http.Request, from, to int64) (any, error) {
		out, err := s.finished(r.Context(), from, to)
		if r.URL.Query().Get("list") == "false" {
			out.List = nil
		}
		if err == nil && r.URL.Query().Has("settled") {
			out.Settled, err = s.Journal.Overruled(r.Context())
		}
		return out, err
	})
}

// mountLookups adds the questions about single transactions, slots and events.
func (s *Served) mountLookups(mux *http.ServeMux) {
	handle(mux, "GET /v1/drift/row", func(r *http.Request) (any, error) {
		row, err := s.Journal.Row(r.Context(), txn.Gid(r.URL.Query().Get("gid")))
		out := messages.RowAnswer{Row: row}
		if err == nil && row != nil {
			out.Trimmed = s.trimmed(row.FinishedAt, row.Closed)
			out.Sound, err = s.Journal.Sound(r.Context(), row)
		}
		if err == nil && row != nil && row.Phase == txn.PhaseAborted {
			var settled []byte
			if settled, err = s.Journal.Overruling(r.Context(), row.Gid); settled != nil {
				out.Settlement = &settled
			}
		}
		return out, err
	})
	handle(mux, "GET /v1/drift/heads", func(r *http.Request) (any, error) {
		heads, err := s.heads(r.Context())
		return binaryAnswer(messages.EncodeHeads(heads)), err
	})
	handleBody(mux, "/v1/drift/since", questionBytes, func(r *http.Request, q messages.SinceQuestion) (any, error) { return s.since(r.Context(), &q) })
	handleBody(mux, "/v1/drift/lost", questionBytes, func(r *http.Request, of messages.ChainEnds) (any, error) {
		if len(of) > slot.Count {
			return nil, badQuestion{fmt.Errorf("body: %d events; the limit is %d", len(of), slot.Count)}
		}
		return s.lostOnPrimary(r.Context(), of)
	})
	handleBody(mux, "/v1/drift/forgotten", questionBytes, func(r *http.Request, q messages.DecidedQuestion) (any, error) {
		if len(q.Slots) > slot.Count {
			return nil, badQuestion{fmt.Errorf("body: %d slots; the limit is %d", len(q.Slots), slot.Count)}
		}
		return s.forgotten(r.Context(), q)
	})
	handleBody(mux, "/v1/drift/branches", gidsBytes, func(r *http.Request, gids []string) (any, error) { return s.branches(r.Context(), gids) })
	handleBody(mux, "/v1/drift/known", gidsBytes, func(r *http.Request, gids []string) (any, error) {
		if err := s.keeps(r.URL.Query().Get("since")); err != nil {
			return nil, err
		}
		if r.URL.Query().Has("since") {
			return s.knownOfPostings(r.Context(), gids)
		}
		return s.known(r.Context(), gids)
	})
}

// restoreBytes bounds the rows that are put back at once.
const restoreBytes = 64 << 20

// restore puts back rows that were lost together, one JSON value after the other. The first is the one that is asked for.
func (s *Served) restore(w http.ResponseWriter, r *http.Request) {
	var rows []*engine.Row
	for in := json.NewDecoder(http.MaxBytesReader(w, r.Body, restoreBytes)); ; {
		row := &engine.Row{}
		if err := in.Decode(row); errors.Is(err, io.EOF) && len(rows) > 0 {
			break
		} else if err != nil {
			http.Error(w, "body: "+err.Error(), http.StatusBadRequest)
			return
		}
		rows = append(rows, row)
	}
	refused, err := s.Journal.Restore(r.Context(), rows...)
	outcome := func(row *engine.Row) error {
		if err == nil && slices.Contains(refused, row) {
			return fmt.Errorf("transaction %q: the row does not continue the chains of the journal; nothing was written of it", string(row.Gid))
		}
		return err
	}
	for _, row := range rows {
		if s.Audited != nil {
			s.Audited(r.Context(), "drift restore", outcome(row), "gid", string(row.Gid))
		}
	}
	if first := outcome(rows[0]); err == nil && first != nil {
		http.Error(w, first.Error(), http.StatusConflict) // it will not be on the same facts
		return
	}
	WriteAnswer(w, map[string]bool{"restored": err == nil}, err)
}

// heads gives how far this journal has each other region's chains, and how far its own were published.
func (s *Served) heads(ctx context.Context) ([]messages.HeadAnswer, error) {
	marks, err := s.Journal.Marks(ctx)
	if err != nil {
		return nil, err
	}
	own, err := s.Journal.Published(ctx, s.Index)
	if err != nil {
		return nil, err
	}
	out := make([]messages.HeadAnswer, 0, len(marks)+len(own))
	for _, m := range append(marks, own...) {
		if m.Head.Seq > 0 {
			out = append(out, messages.HeadAnswer{Origin: m.Origin, Slot: m.Slot, Seq: m.Head.Seq, Chain: binary.BigEndian.Uint64(m.Head.Chain[:])})
		}
	}
	return out, nil
}

// finished lists the TCC transactions that finished in a window, with their branches.
func (s *Served) finished(ctx context.Context, from, to int64) (out messages.FinishedAnswer, err error) {
	applied, err := s.Journal.Applied(ctx)
	if err != nil {
		return out, err
	}
	rows, last, err := s.Journal.ScanFinished(ctx, from, to, finishedMax, func(tx *record.Tx, n int) {
		if tx.State.Mode != txn.ModeTCC || tx.Trimmed {
			return
		}
		origin := slot.Epoch(tx.FinishEpoch).Region()
		f := messages.Finished{Gid: string(tx.State.Gid), Slot: n, At: tx.State.FinishedAt, Commit: tx.State.Phase.Commit(), Origin: origin, Seq: tx.Finish.Seq, Applied: applied[[2]int{origin, n}] >= tx.Finish.Seq}
		f.Branches = messages.BranchesOf(tx)
		if f.At-tx.State.BegunAt >= (messages.FinishTime - time.Second).Milliseconds() {
			f.SlowSince = tx.State.BegunAt
		}
		out.List = append(out.List, f)
	}, func(row *engine.Row, cause error) {
		out.Unreadable = append(out.Unreadable, messages.UnreadableRow{Gid: string(row.Gid), At: row.FinishedAt, Cause: txn.Clip(cause.Error())})
	})
	if rows >= finishedMax {
		out.Next = max(last, from+1)
	}
	return out, err
}
