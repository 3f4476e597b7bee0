// Package drifttest has the regions and mock participants that the drift tests share.
package drifttest

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/serve"
)

// Side is one region: a journal behind its handlers, and the file to change it behind its back.
type Side struct {
	t       *testing.T
	Journal *journal.Journal
	File    string
	Mux     *http.ServeMux
}

// Pair is two regions; all transactions are east's, and west has applied what it was given.
type Pair struct {
	T          *testing.T
	East, West *Side
	Maker      sample.Maker
	Rows       []engine.Row
}

// Get is Asker's.
func (p *Pair) Get(ctx context.Context, region, path string) ([]byte, error) {
	return p.do(ctx, region, http.MethodGet, path, "")
}

// Post is Asker's.
func (p *Pair) Post(ctx context.Context, region, path string, body []byte) ([]byte, error) {
	return p.do(ctx, region, http.MethodPost, path, string(body))
}

func (p *Pair) do(ctx context.Context, region, method, path, body string) ([]byte, error) {
	s := p.East
	if region == "west" {
		s = p.West
	}
	rec := httptest.NewRecorder()
	s.Mux.ServeHTTP(rec, httptest.NewRequest(method, path, strings.NewReader(body)).WithContext(ctx))
	raw, err := io.ReadAll(rec.Result().Body)
	if rec.Code != http.StatusOK {
		err = fmt.Errorf("%s %s in %s: %d %s", method, path, region, rec.Code, raw)
	}
	return raw, err
}

func newSide(t *testing.T, index int) *Side {
	t.Helper()
	s := &Side{t: t, File: t.TempDir() + "/journal.db"}
	var err error
	if s.Journal, err = journal.Open(t.Context(), "sqlite:"+s.File); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Journal.Close(); err != nil {
			t.Error(err)
		}
	})
	s.Mux = NewMux(&serve.Served{Journal: s.Journal, Index: index})
	return s
}

func NewMux(s *serve.Served) *http.ServeMux {
	mux := http.NewServeMux()
	s.Mount(mux)
	return mux
}

const Base = int64(1_790_000_000_000)

// NewPair makes n transactions in east; west has applied all but the last lag of them.
func NewPair(t *testing.T, n, lag int) *Pair {
	t.Helper()
	p := &Pair{T: t, East: newSide(t, 1), West: newSide(t, 2), Maker: sample.Maker{Epoch: 101}}
	for i := range n {
		p.Rows = append(p.Rows, p.Maker.Row(sample.Payment{Gid: txn.Gid(fmt.Sprintf("{t%d}%d", i%5, i)), BegunAt: Base + int64(i), Abort: i%7 == 3}))
	}
	if err := p.East.Journal.Append(t.Context(), p.Rows); err != nil {
		t.Fatal(err)
	}
	p.Publish(p.Rows)
	p.Apply(p.Rows[:n-lag])
	return p
}

func eventsOf(rows []engine.Row) []record.Event {
	var out []record.Event
	for i := range rows {
		r := &rows[i]
		out = append(out,
			record.Event{Slot: r.Slot, Kind: record.KindDecision, Gid: r.Gid, Epoch: r.DecisionEpoch, Head: r.Decision, Body: r.Closed},
			record.Event{Slot: r.Slot, Kind: record.KindFinish, Gid: r.Gid, Epoch: r.FinishEpoch, Head: r.Finish, Body: r.Progress})
	}
	return out
}

func (p *Pair) Publish(rows []engine.Row) {
	p.T.Helper()
	heads := map[int]journal.Mark{}
	for _, r := range rows {
		heads[r.Slot] = journal.Mark{Origin: 1, Slot: r.Slot, Head: r.Finish}
	}
	var marks []journal.Mark
	for _, m := range heads {
		marks = append(marks, m)
	}
	if err := p.East.Journal.SetPublished(p.T.Context(), marks); err != nil {
		p.T.Fatal(err)
	}
}

func (p *Pair) Apply(rows []engine.Row) {
	p.T.Helper()
	if len(rows) == 0 {
		return
	}
	res, err := p.West.Journal.Applier(journal.ApplyConfig{Own: 2}).Apply(p.T.Context(), journal.Batch{Origin: 1, Events: eventsOf(rows), Offset: -1})
	if err != nil {
		p.T.Fatalf("%+v, %v", res, err)
	}
}

// Behind changes a journal's database behind its back, and proves over another connection that it did.
func (s *Side) Behind(stmt string, args ...any) {
	s.t.Helper()
	db, err := sql.Open("sqlite", "file:"+s.File+"?_pragma=busy_timeout(5000)")
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() {
		if err := db.Close(); err != nil {
			s.t.Error(err)
		}
	}()
	res, err := db.ExecContext(s.t.Context(), stmt, args...)
	if err != nil {
		s.t.Fatal(err)
	}
	if n, err := res.RowsAffected(); err != nil || n != 1 {
		s.t.Fatalf("%s changed %d rows, %v", stmt, n, err)
	}
}

// Deaf is a region that does not answer.
type Deaf struct{ *Pair }

func (d Deaf) Get(ctx context.Context, region, path string) ([]byte, error) {
	if region == "west" {
		return nil, errors.New("no route")
	}
	return d.Pair.Get(ctx, region, path)
}

// Answers are what a region answers, by the path's beginning.
type Answers map[string]any

// Get is Asker's.
func (a Answers) Get(_ context.Context, _, path string) ([]byte, error) {
	for begin, v := range a {
		if strings.HasPrefix(path, begin) {
			return json.Marshal(v)
		}
	}
	return nil, errors.New("it does not answer " + path)
}

// Post is Asker's.
func (a Answers) Post(ctx context.Context, region, path string, _ []byte) ([]byte, error) {
	return a.Get(ctx, region, path)
}

// Paid makes n transactions of one slot that finished so long ago.
func (p *Pair) Paid(n int, ago time.Duration) (rows []engine.Row) {
	for range n {
		row := p.Maker.Row(sample.Payment{Gid: txn.Gid(fmt.Sprintf("{a}%d", len(p.Rows))), BegunAt: time.Now().Add(-ago).UnixMilli() - 20})
		p.Rows, rows = append(p.Rows, row), append(rows, row)
	}
	return rows
}

func (p *Pair) Append(rows []engine.Row) {
	p.T.Helper()
	if err := p.East.Journal.Append(p.T.Context(), rows); err != nil {
		p.T.Fatal(err)
	}
}

// Alter changes a record of west behind its back.
func (p *Pair) Alter(row *engine.Row) {
	p.T.Helper()
	p.West.Behind("UPDATE lockstep_journal SET begun_at = begun_at + 1 WHERE gid = ?", []byte(row.Gid))
}

// Peak adds transactions to both journals, at even distances from a time ago until now.
func (p *Pair) Peak(transactions int, length time.Duration) (rows []engine.Row) {
	for i := range transactions {
		rows = append(rows, p.Paid(1, length*time.Duration(transactions-i)/time.Duration(transactions))...)
	}
	p.Append(rows)
	p.Publish(rows)
	p.Apply(rows)
	return rows
}

func (p *Pair) TrimWest(before int64) {
	p.T.Helper()
	if _, err := p.West.Journal.Trim(p.T.Context(), before, 0, 100); err != nil {
		p.T.Fatal(err)
	}
}
