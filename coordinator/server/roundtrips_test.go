//go:build servers

package server

import (
	"bytes"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/takeover"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/applier"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// requestCounter counts the messages that clients send to PostgreSQL. A client waits for the answer to each.
type requestCounter struct{ atomic.Int64 }

func (c *requestCounter) Write(p []byte) (int, error) {
	c.Add(1)
	return len(p), nil
}

// relay ends when either side closes. The client reports any failure.
func (c *requestCounter) relay(client net.Conn, address string) {
	defer func() { _ = client.Close() }()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer func() { _ = server.Close() }()
	go func() { _, _ = io.Copy(client, server) }()
	_, _ = io.Copy(io.MultiWriter(c, server), client)
}

// countedJournal returns the URL of an empty journal, and a further connection to it whose requests are counted.
func countedJournal(t *testing.T) (string, *journal.Journal, *requestCounter) {
	address, urlErr := url.Parse(os.Getenv("LOCKSTEP_TEST_POSTGRES_URL"))
	db, openErr := sql.Open("pgx", os.Getenv("LOCKSTEP_TEST_POSTGRES_URL"))
	listener, listenErr := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(urlErr, openErr, listenErr); err != nil || address.Host == "" {
		t.Fatal("LOCKSTEP_TEST_POSTGRES_URL must name a server:", err)
	}
	schema := fmt.Sprint("roundtrips_", os.Getpid())
	if _, err := db.Exec("CREATE SCHEMA " + schema); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_, err := db.Exec("DROP SCHEMA " + schema + " CASCADE")
		if err := errors.Join(err, db.Close(), listener.Close()); err != nil {
			t.Error(err)
		}
	})
	counter, server := &requestCounter{}, address.Host
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go counter.relay(client, server)
		}
	}()
	address.RawQuery = "sslmode=disable&durability=server&search_path=" + schema
	direct := address.String()
	address.Host = listener.Addr().String()
	counted, err := journal.Open(t.Context(), address.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := counted.Close(); err != nil {
			t.Error(err)
		}
	})
	return direct, counted, counter
}

// The limits allow for opening connections and preparing statements.
func TestFailoverRoundTripsDoNotGrowWithSlotsOrBacklog(t *testing.T) {
	const slots, perSlot = 128, 4
	address, counted, requests := countedJournal(t)
	s := survive(t, func(int) string { return "east" }, "--journal-url="+address)
	maker, heads := &sample.Maker{Epoch: uint64(eastEpoch)}, map[int]record.Head{}
	var events []record.Event
	for i := range slots {
		n := i * s.regions.file.Partitions
		tag := "{" + tagOf(n) + "}"
		branch := txn.Branch{ID: "01", Confirm: "lockstep://wallet/pay/confirm", Account: tag, Two: txn.OpState{Status: txn.OpDone}}
		for k := range perSlot {
			row := maker.Row(sample.Payment{Gid: txn.Gid(fmt.Sprint(tag, k)), BegunAt: 1, Decided: k == perSlot-1, Branches: []txn.Branch{branch}})
			events = append(events, eventsIn(row)...)
			heads[n] = row.Decision
		}
	}
	s.wallet.refuses(true) // The coordinator itself finishes nothing.
	s.heard(events...)
	s.take(heads)

	// A second takeover, whose applier has applied nothing, keeps the coordinator's background work out of the count.
	second, calls := takeover.New(), &callCounter{}
	second.Dependencies = s.regions.takeover.Dependencies
	second.Journal = counted.Merged()
	second.Applier = applier.New(applier.Config{Self: "west", Table: s.regions.place.Registry().Table})
	second.Invoker = calls
	eventually(t, "the participants are known", func() bool { return s.regions.place.Registry().Table() != nil })
	requests.Store(0)
	for n := range heads {
		if err := second.CaughtUp(t.Context(), s.move(n)); err != nil || calls.Load() != slots*perSlot {
			t.Fatalf("%d postings, %v; want all %d with the first slot", calls.Load(), err, slots*perSlot)
		}
	}
	if used := requests.Load(); used > 40 {
		t.Errorf("%d round trips for %d transactions in %d slots", used, slots*perSlot, slots)
	}

	seals := map[int]*slot.Seal{}
	for n := range heads {
		seals[n] = s.move(n).Owner.Seal
	}
	body, err := json.Marshal(map[string]any{"seals": seals})
	if err != nil {
		t.Fatal(err)
	}
	mux, response := http.NewServeMux(), httptest.NewRecorder()
	(&Server{journal: counted, log: s.Server.log}).mountMoves(mux)
	requests.Store(0)
	mux.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/v1/region/reached", bytes.NewReader(body)))
	var answer struct{ Reached []int }
	if err := json.Unmarshal(response.Body.Bytes(), &answer); err != nil || len(answer.Reached) != slots {
		t.Fatal(response.Body, err)
	}
	if used := requests.Load(); used > 5 {
		t.Errorf("%d round trips to check %d seals", used, slots)
	}
}

// callCounter is a participant that accepts every call, and counts the postings.
type callCounter struct{ atomic.Int64 }

func (c *callCounter) Start(call *engine.Call, done func(engine.CallResult)) {
	if call.OpWord == applier.OpWord {
		c.Add(1)
	}
	done(engine.CallResult{Call: call, Outcome: txn.Done})
}
