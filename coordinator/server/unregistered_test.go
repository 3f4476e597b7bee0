package server

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestAnUnregisteredParticipantIsNamedAndWaitedFor(t *testing.T) {
	t.Parallel()
	s := survive(t, func(int) string { return "west" })
	c, err := client.Dial(s.addr.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	branch := func(name string) client.Branch {
		url := registry.Scheme + name + "/pay/"
		return client.Branch{ID: name, Try: url + "try", Confirm: url + "confirm", Cancel: url + "cancel", Payload: []byte("{}")}
	}
	const retry = 20 * time.Millisecond
	typo := client.Tx{Gid: "typo", Branches: []client.Branch{branch("wallet"), branch("walet")}, Options: client.Options{Timeout: 500 * time.Millisecond, RetryInterval: retry}}
	late := client.Tx{Gid: "late", Branches: []client.Branch{branch("points")}, Options: client.Options{RetryInterval: retry}}
	var waits sync.WaitGroup
	// Its try is sent, so its cancel must be too.
	cancelTypo := client.Tx{Gid: "cancel", Branches: []client.Branch{branch("wallet"), branch("walet")}, Options: typo.Options}
	cancelTypo.Branches[1].Try = "http://" + s.addr.Admin + "/no-such-route"
	if state, err := c.Execute(ctx, typo, client.Finished); err != nil || !state.Aborted() || !state.Ended() {
		t.Errorf("a transaction with a misspelled participant has not ended: %v, %v", state, err)
	}
	for want, tx := range map[string]client.Tx{
		`"walet", which is not registered (registered: wallet). Transaction "cancel" is aborting`: cancelTypo,
		`"points", which is not registered (registered: wallet). Transaction "late" is running`:   late,
	} {
		waits.Go(func() {
			if _, err := c.Execute(ctx, tx, client.Settled); !client.Retryable(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want a retryable error with %s", err, want)
			}
		})
	}
	waits.Wait()
	if !strings.Contains(s.log.String(), `level=WARN msg="a branch call cannot be routed`) {
		t.Error("the log has no warning")
	}
	if state, err := c.Execute(ctx, cancelTypo, client.Decided); err != nil || !state.Aborted() {
		t.Fatalf("the repeat of a decided transaction got %v, %v", state, err)
	}

	operate := func(method, action, gid string) (tx admin.Transaction) {
		status, _, body := ask(t, web(t, nil), method, "http://"+s.addr.Admin+"/v1/transaction"+action+"?gid="+gid, "", "")
		if err := json.Unmarshal([]byte(body), &tx); err != nil || status != http.StatusOK {
			t.Fatalf("%s %s: %d %s", action, gid, status, body)
		}
		return tx
	}
	if tx := operate("GET", "", "late"); tx.Branches[0].Unregistered() != "points" || !strings.HasPrefix(tx.Next, "lockstep participant list") {
		t.Errorf("a running transaction is shown as %+v", tx)
	}
	if tx := operate("GET", "", "cancel"); tx.Branches[0].Status != "done" || tx.Branches[1].Unregistered() != "walet" || !strings.HasPrefix(tx.Next, "lockstep participant list") {
		t.Errorf("an aborting transaction is shown as %+v", tx)
	}
	if tx := operate("POST", "/stop", "cancel"); tx.Status != "stopped" || tx.Phase != "aborting" || tx.NextAt != 0 {
		t.Errorf("a stopped transaction is shown as %+v", tx)
	}
	if state, err := c.Execute(ctx, cancelTypo, client.Decided); err != nil || !state.Aborted() {
		t.Errorf("the repeat of a stopped transaction got %v, %v", state, err)
	}

	endpoints := s.regions.place.Registry().Table().Named("wallet").Endpoints
	if err := registry.Set(ctx, s.arbiter, registry.Participant{Name: "points", Endpoints: endpoints}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the registration has arrived", func() bool { return s.regions.place.Registry().Table().Named("points") != nil })
	if state, err := c.Execute(ctx, late, client.Settled); err != nil || !state.Committed() {
		t.Errorf("after the registration, the repeat got %v, %v", state, err)
	}
}
