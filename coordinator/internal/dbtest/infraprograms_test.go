//go:build servers && infra

package dbtest

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

type coordinator struct {
	*local.Process
	t           *testing.T
	http, admin string
}

func startCoordinator(t *testing.T, dataDir, journalURL string) coordinator {
	return startCoordinatorWith(t, dataDir, "--journal-url="+journalURL)
}

func startCoordinatorWith(t *testing.T, dataDir, journalFlag string) coordinator {
	lockstep, _ := programs(t)
	c := coordinator{t: t, http: freeAddr(t), admin: freeAddr(t)}
	command := local.Embedded(dataDir, local.Addresses{HTTP: c.http, GRPC: freeAddr(t), Admin: c.admin}).With(journalFlag)
	c.Process = start(t, c.admin, append([]string{lockstep}, command.Args...)...)
	must(t, c.AwaitHTTP(t.Context(), command.Ready, time.Minute))
	return c
}

func (c coordinator) tcc(operation, gid string) (int, string) {
	return post(c.t, "http://"+c.http+"/api/dtmsvr/"+operation, `{"trans_type":"tcc","gid":"`+gid+`"}`)
}

// commit finishes a transaction and waits until its row is in the given database.
func (c coordinator) commit(gid string, in database) {
	c.t.Helper()
	for _, operation := range []string{"prepare", "submit"} {
		if status, text := c.tcc(operation, gid); status != http.StatusOK {
			c.t.Fatalf("%s %s: %d %s", operation, gid, status, text)
		}
	}
	eventually(c.t, gid+" is in the journal", func() bool {
		return in.sql("SELECT count(*) FROM lockstep_journal WHERE finish_seq IS NOT NULL AND gid = '"+gid+"'") == "1"
	})
}

func startWallet(t *testing.T, url string) string {
	_, participants := programs(t)
	addr := freeAddr(t)
	start(t, addr, append([]string{participants}, local.Participants("wallet", url, addr).Args...)...)
	return "http://" + addr
}

func openAccount(t *testing.T, wallet, id string) bool {
	status, _ := post(t, wallet+"/accounts", `{"id":"`+id+`","balance":100000}`)
	return status == http.StatusOK
}

func wantText(t *testing.T, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Errorf("want %q in:\n%s", want, text)
	}
}
