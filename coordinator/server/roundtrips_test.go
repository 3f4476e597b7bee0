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

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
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

// countedJournal returns the URL of an empty journal whose requests are counted.
func countedJournal(t *testing.T) (string, *requestCounter) {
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
	address.Host = listener.Addr().String()
	address.RawQuery = "sslmode=disable&durability=server&search_path=" + schema
	return address.String(), counter
}

// The counts include background work, such as one query per slot for the gid filters, so the limits are far above a failover's share.
func TestFailoverRoundTripsDoNotGrowWithSlotsOrBacklog(t *testing.T) {
	const slots, perSlot = 256, 8
	address, requests := countedJournal(t)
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
	before := requests.Load()
	s.heard(events...)
	eventually(t, "the coordinator knows the journal's positions", func() bool {
		known := 0
		s.regions.replica.Ends(func(_, _ int, seq uint64) { known += int(seq) })
		return known == len(events)
	})
	s.take(heads)
	for n := range heads {
		eventually(t, "the accounts are adopted", func() bool { return s.wallet.has(n) })
	}
	if used := requests.Load() - before; used >= slots*perSlot/2 || s.wallet.posted() < slots*perSlot {
		t.Errorf("%d round trips and %d postings for %d transactions", used, s.wallet.posted(), slots*perSlot)
	}

	seals := map[int]*slot.Seal{}
	for n := range heads {
		seals[n] = s.move(n).Owner.Seal
	}
	body, err := json.Marshal(map[string]any{"seals": seals})
	if err != nil {
		t.Fatal(err)
	}
	mux, fewest := http.NewServeMux(), int64(slots)
	s.mountMoves(mux)
	for attempt := 0; attempt < 100 && fewest > 1; attempt++ { // Background work only adds to a count.
		before, response := requests.Load(), httptest.NewRecorder()
		mux.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/v1/region/reached", bytes.NewReader(body)))
		fewest = min(fewest, requests.Load()-before)
		var answer struct{ Reached []int }
		if err := json.Unmarshal(response.Body.Bytes(), &answer); err != nil || len(answer.Reached) != slots {
			t.Fatal(response.Body, err)
		}
	}
	if fewest > 1 {
		t.Errorf("%d round trips to check %d seals", fewest, slots)
	}
}
