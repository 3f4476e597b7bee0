package posting

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/invoke"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The tests of package replicated explore Decide against the real SDK.

func sample(base string, goal Goal, replicated bool) Record {
	tx := &txn.State{Gid: "g", Mode: txn.ModeTCC, Digest: "d", BegunAt: 1000, Opt: txn.Options{Durability: txn.Global, Headers: map[string]string{"Tenant": "shop"}}}
	r := Routed(tx, &txn.Branch{ID: "1", Confirm: base + "/confirm?x=1", Cancel: base + "/cancel?x=1", Payload: []byte("{}")}, goal, 202)
	if replicated {
		r.Apply, r.AccountSlot, r.Home = base+"/apply?x=1", 7, true
	}
	return r
}

func describe(d Decision) string {
	var words []string
	if d.Reopen {
		words = append(words, "reopen")
	}
	for _, c := range d.Calls {
		text := fmt.Sprintf("%s@%d", strings.TrimSuffix(c.URL, "?x=1"), c.Epoch)
		for i, mark := range []bool{c.Repair, c.Resent, c.Global, c.Recovery, c.Op == txn.OpConfirm && c.OpWord == protocol.OpTry} {
			if mark {
				text += []string{"+repair", "+resent", "+global", "+recovery", "+routed-as-confirm"}[i]
			}
		}
		words = append(words, text)
	}
	return strings.Join(words, " ") + string(d.Stop)
}

func TestRequestsDifferOnlyByPurposeAndEvidence(t *testing.T) {
	t.Parallel()
	rows := func(ops ...string) *protocol.Inspected {
		found := &protocol.Inspected{Ops: map[string]string{}}
		for _, op := range ops {
			found.Ops[op] = op
		}
		return found
	}
	const redo = "/try@202+global+routed-as-confirm /confirm@202+global"
	aged, forgotten := &protocol.Inspected{KeptSinceMillis: 2000}, &protocol.Inspected{Forgotten: true}
	for i, c := range []struct {
		purpose    Purpose
		goal       Goal
		replicated bool
		evidence   Evidence
		want       string
	}{
		{Replicate, Posted, true, Evidence{}, "/apply@1"},
		{Resend, Posted, true, Evidence{}, "/apply@1+resent"},
		{Resend, Held, true, Evidence{}, "/hold@1+resent+global"},
		{Finish, Posted, false, Evidence{}, "/confirm@202+global"},
		{Finish, Released, false, Evidence{}, "/cancel@202+global"},
		{Recover, Posted, true, Evidence{}, "/apply@1+resent+recovery"},
		{Recover, Posted, false, Evidence{}, "/try@202+global+recovery /confirm@202+global+recovery"},
		{Repair, Posted, true, Evidence{Found: rows()}, "/apply@1+repair"},
		{Repair, Posted, false, Evidence{Found: rows()}, redo},
		{Repair, Posted, false, Evidence{Found: rows("try")}, "/confirm@202+global"},
		{Repair, Posted, false, Evidence{Found: rows("try", "confirm")}, ""},
		{Repair, Posted, false, Evidence{}, string(Uninspectable)},
		{Repair, Posted, true, Evidence{Found: rows("try", "cancel")}, string(Cancelled)},
		{Repair, Released, false, Evidence{Found: rows("try", "confirm")}, string(Confirmed)},
		{Overrule, Posted, true, Evidence{Found: rows("try", "cancel")}, "reopen /apply@1+repair"},
		{Overrule, Posted, false, Evidence{Found: rows("try", "cancel")}, "reopen " + redo},
		{Overrule, Posted, false, Evidence{Found: rows("try")}, redo},
		{Overrule, Posted, false, Evidence{Found: rows("confirm", "cancel")}, string(Contradicted)},
		{Overrule, Posted, false, Evidence{Found: aged}, string(Cleaned)},
		{Overrule, Posted, true, Evidence{Found: forgotten}, string(Cleaned)},
		{Recover, Posted, false, Evidence{Found: aged}, string(Cleaned)},
		{Recover, Posted, false, Evidence{Found: aged, Received: true}, ""},
	} {
		d := Decide(sample("", c.goal, c.replicated), c.evidence, c.purpose)
		if got := describe(d); got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
		for _, call := range d.Calls {
			if !call.Native || call.Headers["Tenant"] != "shop" {
				t.Errorf("case %d: the %s lacks the answer rules or the client's headers", i, call.OpWord)
			}
		}
	}
}

func TestAReplicaTakesNoCancel(t *testing.T) {
	t.Parallel()
	r := sample("", Released, true)
	if r.Home = false; Decide(r, Evidence{}, Finish).Stop != NotHome {
		t.Error("the cancel would be routed to the home instead")
	}
}

func TestAFailedDescriptionIsNotTakenForACredit(t *testing.T) {
	t.Parallel()
	for status, fails := range map[int]bool{http.StatusServiceUnavailable: true, http.StatusNotFound: false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		r := sample(server.URL, Posted, true)
		r.Endpoint = server.URL
		if err := (Runner{HTTP: server.Client()}).Describe(t.Context(), []Record{r}); (err != nil) != fails {
			t.Errorf("status %d: %v", status, err)
		}
		server.Close()
	}
}

func TestADirectCallEqualsTheInvokers(t *testing.T) {
	t.Parallel()
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		for name := range r.Header {
			if !strings.HasPrefix(name, "Lockstep-") && name != "Tenant" {
				r.Header.Del(name)
			}
		}
		requests <- fmt.Sprint(r.Method, r.URL.Path, r.URL.Query(), r.Header, string(body), err)
	}))
	defer server.Close()
	invoker := invoke.New(invoke.Config{})
	defer invoker.Close()
	for _, goal := range []Goal{Posted, Held, Released} {
		for _, purpose := range []Purpose{Replicate, Resend, Repair} {
			var got []string
			for _, through := range []engine.Invoker{nil, invoker} {
				if err := (Runner{HTTP: server.Client(), Invoker: through}).Send(t.Context(), sample(server.URL, goal, true), purpose); err != nil {
					t.Fatal(err)
				}
				got = append(got, <-requests)
			}
			if got[0] != got[1] {
				t.Errorf("direct:  %s\ninvoker: %s", got[0], got[1])
			}
		}
	}
}

func TestOnlyAnEpochThatBeganWithoutALossHasFirstDeliveries(t *testing.T) {
	for name, c := range map[string]struct {
		owner slot.Owner
		want  Purpose
	}{
		"after a handover":     {slot.Owner{Epoch: 202, Status: slot.Active, Seal: &slot.Seal{Epoch: 101}}, Replicate},
		"after a failover":     {slot.Owner{Epoch: 202, Status: slot.Active, Lost: 101}, Resend},
		"after the recovery":   {slot.Owner{Epoch: 202, Status: slot.Active, Seal: &slot.Seal{Epoch: 101, Forced: true}}, Resend},
		"during the failback":  {slot.Owner{Epoch: 202, Status: slot.Sealed, Seal: &slot.Seal{Epoch: 202}}, Resend},
		"after the failback":   {slot.Owner{Epoch: 301, Status: slot.Active, Seal: &slot.Seal{Epoch: 202}}, Resend},
		"with an outdated map": {slot.Owner{Epoch: 101, Status: slot.Active}, Resend},
	} {
		if got := DeliveryOf(&txn.State{Epoch: 202}, c.owner); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
		if got := DeliveryOf(&txn.State{Epoch: 202, Labels: map[string]string{txn.MayRepeatLabel: "true"}}, c.owner); got != Resend {
			t.Errorf("%s: a possible repeat got %d", name, got)
		}
	}
}

func TestEverySenderMarksAPossibleRepeat(t *testing.T) {
	t.Parallel()
	for purpose := Replicate; purpose <= Recover; purpose++ {
		for _, isReplicated := range []bool{true, false} {
			r := sample("", Posted, isReplicated)
			r.Tx.Labels = map[string]string{txn.MayRepeatLabel: "true"}
			for _, call := range Decide(r, Evidence{Found: &protocol.Inspected{}}, purpose).Calls {
				if !call.Rerun {
					t.Errorf("purpose %d, replicated=%v: %s is not marked", purpose, isReplicated, call.URL)
				}
			}
		}
	}
}
