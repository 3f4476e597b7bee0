//go:build servers

package dbtest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
)

// resumeWithin is what docs/databases.md promises.
const resumeWithin = 30 * time.Second

// withoutCommit reports whether a client has sent a commit, and returns the statements before it.
// In a PostgreSQL pipeline, the commit is a prepared statement that pgx names by its digest, or behind PgBouncer an unnamed one.
func withoutCommit(sent []byte) (before []byte, commits bool) {
	const messageHeader, syncMessage = 5, "S\x00\x00\x00\x04"
	digest := sha256.Sum256([]byte("commit"))
	for _, message := range [][]byte{fmt.Appendf(nil, "\x00stmtcache_%x", digest[:24]), []byte("\x00commit\x00\x00\x00B")} {
		if at := bytes.Index(sent, message); at >= messageHeader {
			return slices.Concat(sent[:at-messageHeader], []byte(syncMessage)), true
		}
	}
	return nil, len(sent) < 20 && bytes.Contains(bytes.ToLower(sent), []byte("commit"))
}

// dyingHost is a proxy that loses the first commit after marker and then leaves the server's socket open, as a power loss does.
func dyingHost(t *testing.T, database, marker string) (through string, died *atomic.Bool) {
	u, err := url.Parse(database)
	must(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { must(t, listener.Close()) })
	died = new(atomic.Bool)
	relay := func(client, server net.Conn) {
		defer func() { _ = server.Close() }() // It may have hung up.
		go func() { _, _ = io.Copy(client, server); _ = client.Close() }()
		for buffer, marked := make([]byte, 1<<20), false; ; {
			n, err := client.Read(buffer)
			marked = marked || bytes.Contains(bytes.ToLower(buffer[:n]), []byte(marker))
			if before, commits := withoutCommit(buffer[:n]); marked && commits && !died.Swap(true) {
				if _, err := server.Write(before); err != nil {
					t.Error(err)
				}
				_ = client.Close()
				<-t.Context().Done()
				return
			}
			if _, writeErr := server.Write(buffer[:n]); err != nil || writeErr != nil {
				return
			}
		}
	}
	go func(target string) {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", target)
			if err != nil {
				t.Error(err, client.Close())
				return
			}
			go relay(client, server)
		}
	}(u.Host)
	u.Host = listener.Addr().String()
	return u.String(), died
}

func TestPaymentsResumeAfterAHostDiesInATransaction(t *testing.T) {
	t.Parallel()
	onSharedServers(t, hostDiesInATransaction)
}

// The service keeps running on new connections, as a second process would. A restart would add its own time.
func hostDiesInATransaction(t *testing.T, database string) {
	through, died := dyingHost(t, database, "doomed")
	p := startPayments(t, through, "ann", "bob")
	p.pay("ann", "doomed")
	eventually(t, "a commit is lost", died.Load)
	since := time.Now()
	p.awaitPaid("bob", "other")
	p.awaitPaid("ann", "doomed")
	if took := time.Since(since); took > resumeWithin {
		t.Errorf("payments resumed after %v", took)
	}
	p.awaitBalance("ann", 980)
}

func TestAJournalResumesAfterAHostDiesInATransaction(t *testing.T) {
	t.Parallel()
	onSharedServers(t, func(t *testing.T, database string) {
		through, died := dyingHost(t, database, "doomed")
		j, err := journal.Open(t.Context(), through)
		must(t, err)
		defer func() { must(t, j.Close()) }()
		var maker sample.Maker
		rows := []engine.Row{maker.Row(sample.Payment{Gid: "doomed", BegunAt: 1})}
		if err := j.AppendBatch(t.Context(), rows, 1, 0, 1); err == nil || !died.Load() {
			t.Fatal("the commit was not lost:", err)
		}
		since := time.Now()
		must(t, j.AppendBatch(t.Context(), rows, 1, 0, 1))
		if took := time.Since(since); took > resumeWithin {
			t.Errorf("the journal resumed after %v", took)
		}
	})
}

// The session is an operator's, so no limit of the service ends it.
func TestAStuckSessionDelaysOnlyItsOwnSlot(t *testing.T) {
	t.Parallel()
	onSharedServers(t, func(t *testing.T, database string) {
		p := startPayments(t, database, "ann", "bob")
		db, dialect, err := sqldb.Open(t.Context(), database)
		must(t, err)
		session, err := db.BeginTx(t.Context(), nil)
		must(t, err)
		lock := fmt.Sprintf("SELECT pg_advisory_xact_lock(%d, %d)", 0x4c6f636b, barrier.SlotOf("ann"))
		if dialect.Dialect == barrier.MySQL {
			lock = fmt.Sprintf("SELECT 1 FROM lockstep_fence WHERE slot = %d FOR UPDATE", barrier.SlotOf("ann"))
		}
		_, err = session.ExecContext(t.Context(), lock)
		must(t, err)
		for i := range 2 {
			if p.pay("ann", fmt.Sprint("stuck", i)) {
				t.Fatal("the session blocks nothing")
			}
		}
		// Each would otherwise wait for the stuck calls to time out, which takes 10 s.
		late := 0
		for i := range 10 {
			if !p.pay("bob", fmt.Sprint(i)) {
				late++
			}
		}
		if late > 5 {
			t.Errorf("%d of another merchant's 10 payments were not answered", late)
		}
		must(t, errors.Join(session.Rollback(), db.Close()))
		p.awaitPaid("ann", "stuck0")
		p.awaitPaid("ann", "stuck1")
		p.awaitBalance("ann", 970)
	})
}
