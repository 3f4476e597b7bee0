package branch_test

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// A call that hangs in a failed database must not hold back the answers of its batch.
func TestABatchDoesNotWaitForAFailedDatabase(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var accounts [2]string
	for i := 0; accounts[0] == "" || accounts[1] == ""; i++ {
		id := fmt.Sprint("user", i)
		accounts[slot.ShardOf(slot.Of(id), 2)] = id
	}
	dir, hanging, release := t.TempDir(), make(chan struct{}), make(chan struct{})
	shards, err := branch.OpenShards(t.Context(), branch.ShardOptions[*sql.DB]{
		Databases: []string{"sqlite:" + dir + "/0.db", "sqlite:" + dir + "/1.db"},
		Account:   func(payload []byte) string { return strings.Trim(string(payload), `"`) },
		Options:   branch.Options{Timeout: 1 << 50},
		Setup: func(_ context.Context, p *branch.Participant) (*sql.DB, error) {
			branch.HandleMessage(p, "note", func(_ context.Context, _ *sql.Tx, _ *barrier.Call, account string) error {
				if account == accounts[0] {
					close(hanging)
					<-release
				}
				return nil
			})
			return p.Barrier().DB(), nil
		},
	})
	check(err)
	defer func() { close(release); check(shards.Close()) }()

	batch := &batchpb.BatchRequest{}
	for _, id := range accounts {
		batch.Calls = append(batch.Calls, &batchpb.BranchCall{Target: "/note/action", TransType: "msg", Gid: "g", BranchId: id, Op: "action",
			Slot: uint32(slot.Of("g")), Epoch: 1, Payload: []byte(`"` + id + `"`)})
	}
	body, err := proto.Marshal(batch)
	check(err)
	recorder, answered := httptest.NewRecorder(), make(chan struct{})
	go func() {
		defer close(answered)
		shards.Handler().ServeHTTP(recorder, httptest.NewRequest(http.MethodPost, branch.BatchPath, bytes.NewReader(body)))
	}()
	select {
	case <-hanging:
	case <-answered:
		t.Fatalf("the batch ended early: %q", recorder.Body)
	}
	db, err := shards.For(accounts[0])
	check(err)
	check(barrier.Reading(db).Close()) // The probe fails from now on.
	<-answered
	reply := &batchpb.BatchReply{}
	check(proto.Unmarshal(recorder.Body.Bytes(), reply))
	if got := reply.GetAnswers(); len(got) != 2 || got[0].GetStatus() != http.StatusServiceUnavailable || got[1].GetStatus() != http.StatusOK {
		t.Fatalf("got %v, want 503 for database 0 and 200 for database 1", got)
	}
}
