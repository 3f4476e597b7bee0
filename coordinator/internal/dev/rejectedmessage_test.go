package dev

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// pickyReceiver answers 422 until it is fixed, except at /echo. It counts the deliveries of each idempotency key at each path.
type pickyReceiver struct {
	t          *testing.T
	mu         sync.Mutex
	isFixed    bool
	deliveries map[string]map[string]int
}

func (p *pickyReceiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.deliveries[r.URL.Path] == nil {
		p.deliveries[r.URL.Path] = map[string]int{}
	}
	p.deliveries[r.URL.Path][r.Header.Get("Idempotency-Key")]++
	if r.URL.Path == "/echo" {
		if _, err := fmt.Fprint(w, `{"event":"PAYMENT_FAILURE"}`); err != nil {
			p.t.Error(err)
		}
	} else if !p.isFixed {
		w.WriteHeader(http.StatusUnprocessableEntity)
	}
}

// count returns the deliveries at a path, which must all have one key.
func (p *pickyReceiver) count(path string) (deliveries int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, n := range p.deliveries[path] {
		if key == "" || deliveries > 0 {
			p.t.Errorf("%s got the keys %v", path, p.deliveries[path])
		}
		deliveries += n
	}
	return deliveries
}

func (r walletRun) awaitListed(status string, gids ...string) {
	r.t.Helper()
	r.await(fmt.Sprint(status, " lists ", gids), func() string {
		out, err := r.operate("tx", "list", "--status", status)
		isExact := err == nil && strings.Count(out, " tcc ") == len(gids)
		for _, gid := range gids {
			isExact = isExact && strings.Contains(out, gid+" ")
		}
		if !isExact {
			return fmt.Sprint(out, err)
		}
		return ""
	})
}

func TestARejectedMessageIsSetAsideAndSentAgainAfterAFailover(t *testing.T) {
	t.Parallel()
	picky := &pickyReceiver{t: t, deliveries: map[string]map[string]int{}}
	receiver := httptest.NewServer(picky)
	t.Cleanup(receiver.Close)
	message := func(path, more string) string {
		return fmt.Sprintf(`{"id":%q,"url":"%s/%[1]s"%[3]s}`, path, receiver.URL, more)
	}
	r := startWallets(t, map[string]int{"ann": 100, "eve": 0})
	r.mustPay("mailed", "ann", "eve", 30, message("mail", ""), message("echo", `,"ignore_body":true`))
	r.mustPay("texted", "eve", "ann", 10, message("text", ""))
	r.mustPay("unwanted", "eve", "ann", 5, message("fax", ""))
	r.awaitListed("set-aside", "{ann}mailed", "{eve}texted", "{eve}unwanted")
	r.awaitStatus("its message mail is set aside", "survives a region: yes")
	r.awaitTables(map[string]int{"ann": 85, "eve": 15})
	if mail, echo := picky.count("/mail"), picky.count("/echo"); mail != txn.MessageRejectionsMax || echo != 1 {
		t.Errorf("the rejected message was sent %d times, and the echoed one %d times", mail, echo)
	}
	if out, err := r.operate("tx", "end", "{eve}unwanted", "--void", "--unverified", "--reason", "no fax"); err != nil {
		t.Fatal(out, err)
	}

	r.loseEastUnattended(true)
	r.returnEast()
	r.awaitStatus("survives a region: yes")
	r.awaitListed("set-aside", "{ann}mailed", "{eve}texted")
	picky.mu.Lock()
	picky.isFixed = true
	picky.mu.Unlock()
	r.await("the messages are sent again", func() string {
		if out, err := r.operate("tx", "retry", "--set-aside"); err != nil {
			return fmt.Sprint(out, err)
		}
		return ""
	})
	r.awaitListed("committing")
	mail, text, fax := picky.count("/mail"), picky.count("/text"), picky.count("/fax")
	if mail <= txn.MessageRejectionsMax || text != txn.MessageRejectionsMax+1 || fax != txn.MessageRejectionsMax {
		t.Errorf("the deliveries are %d of mail, %d of text and %d of fax", mail, text, fax)
	}
	r.awaitTables(map[string]int{"ann": 85, "eve": 15})
}
