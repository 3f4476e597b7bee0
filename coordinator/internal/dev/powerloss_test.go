package dev

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// snapshotEast copies the database of east's wallets. restore replaces it with that copy, which is a new server.
func (r walletRun) snapshotEast() (restore func()) {
	files, err := filepath.Glob(filepath.Join(r.dir, "east", "wallets.db*"))
	noError(r.t, err)
	contents := map[string][]byte{}
	sidecar := r.dev.region("east").Services[0]
	wasRunning := sidecar.Alive()
	if wasRunning {
		noError(r.t, sidecar.Signal(syscall.SIGSTOP))
	}
	for _, file := range files {
		contents[file], err = os.ReadFile(file)
		noError(r.t, err)
	}
	if wasRunning {
		noError(r.t, sidecar.Signal(syscall.SIGCONT))
	}
	return func() {
		for file, content := range contents {
			noError(r.t, os.Rename(file, filepath.Join(r.t.TempDir(), "original"))) // Its inode stays in use.
			noError(r.t, os.WriteFile(file, content, 0o600))
		}
	}
}

// launch starts a region without waiting for it, because its sidecar may never become ready.
func (r walletRun) launch(region string) {
	for _, node := range r.dev.region(region).Nodes() {
		noError(r.t, node.Launch())
	}
}

// awaitAnswer repeats a payment until it is decided.
func (r walletRun) awaitAnswer(key, from, to string, amount int) (isCommitted bool) {
	r.t.Helper()
	r.await("payment "+key+" is decided", func() (answer string) {
		if isCommitted, answer = r.pay(key, from, to, amount); isCommitted || strings.Contains(answer, "below_min") {
			return ""
		}
		if strings.Contains(answer, "PHASE_ABORT") { // It has timed out, which uses its key up.
			key += "-again"
		}
		return answer
	})
	return isCommitted
}

// killAllAfter has west do some work of which east's coordinator hears nothing. East's database then loses that work.
func (r walletRun) killAllAfter(work func(west walletRun)) {
	east := r.dev.region("east")
	noError(r.t, east.Coordinators[0].Signal(syscall.SIGSTOP))
	restore := r.snapshotEast()
	work(r.in("west"))
	r.dev.region("west").Kill()
	east.Kill()
	restore()
}

func TestARegionServesAloneAfterTwoPowerLosses(t *testing.T) {
	t.Parallel()
	r := startWallets(t, map[string]int{"ann": 100, "eve": 0})
	_, err := Ask(t.Context(), r.dir, Request{Region: "east"})
	noError(t, err)
	r.in("west").open("kim", 0)
	if !r.in("west").awaitAnswer("first", "ann", "kim", 30) {
		t.Fatal("west has refused a payment")
	}
	r.dev.region("west").Kill()

	r.snapshotEast()()
	r.launch("east")
	if !r.awaitAnswer("second", "kim", "eve", 30) || r.awaitAnswer("overdraft", "ann", "eve", 71) {
		t.Error("east does not have west's payment")
	}
	r.wantBalance("eve", 30)
}

func TestASnapshotThatLacksOnlyCallsIsReplayedBeforeItServes(t *testing.T) {
	t.Parallel()
	r := startWallets(t, map[string]int{"ann": 100, "eve": 0})
	r.killAllAfter(func(west walletRun) {
		west.tag = "eve" // The transaction is west's, and the payer's home is east.
		west.mustPay("spent", "ann", "eve", 100)
	})
	r.launch("east")
	if r.awaitAnswer("twice", "ann", "eve", 100) {
		t.Error("the money was spent twice")
	}
	r.wantBalance("ann", 0)
	r.wantBalance("eve", 100)
}

// It is not parallel, because a hand-back of 512 slots on SQLite needs a whole core.
func TestASnapshotThatLacksAnOpeningServesNothing(t *testing.T) {
	r := startWallets(t, map[string]int{"ann": 100})
	r.killAllAfter(func(west walletRun) { west.open("eve", 50) })
	r.launch("east")
	r.await("east's database is refused", func() string {
		if status, answer := r.sidecar(http.MethodGet, "/eve", ""); status == http.StatusNotFound {
			t.Fatalf("an acknowledged account is lost: %s", answer)
		}
		status, err := r.operate("region", "status")
		if !strings.Contains(status, "lacks commits") {
			return fmt.Sprint(status, err)
		}
		return ""
	})

	r.launch("west")
	if !r.in("west").awaitAnswer("later", "eve", "ann", 50) {
		t.Error("the account has lost its money")
	}
}
