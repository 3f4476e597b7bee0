package dev

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// startWithBonus has traffic at the participant wallets, and none at bonus.
func startWithBonus(t *testing.T) (wallets, bonus walletRun) {
	wallets = startWallets(t, map[string]int{"ann": 1e6, "eve": 1e6}, "bonus")
	bonus = wallets.with("bonus")
	bonus.open("ann", 100)
	bonus.open("eve", 0)
	bonus.mustPay("bonus", "ann", "eve", 10)

	ctx, stop := context.WithCancel(t.Context())
	var traffic sync.WaitGroup
	t.Cleanup(func() {
		stop()
		traffic.Wait()
	})
	for _, region := range devRegions {
		traffic.Go(func() {
			for i := 0; delay.Wait(ctx, 200*time.Millisecond); i++ {
				wallets.payIn(region, fmt.Sprint("traffic", region, i), "eve", "ann", 1) // It fails during the outages.
			}
		})
	}
	return wallets, bonus
}

// launchWithoutBonus starts the rest of a region.
func (r walletRun) launchWithoutBonus(region string) {
	for _, node := range r.dev.region(region).Nodes() {
		if node != r.dev.region(region).Services[1].Node {
			noError(r.t, node.Launch())
		}
	}
}

func (r walletRun) awaitSetAside() {
	r.t.Helper()
	r.await("the audit log has the step", func() string {
		if log, err := r.operate("region", "history"); !strings.Contains(log, "continues without the database of bonus") {
			return fmt.Sprint(log, err)
		}
		return ""
	})
}

func (r walletRun) mustPaySoon(key, from, to string, amount int) {
	r.t.Helper()
	if !r.awaitAnswer(key, from, to, amount) {
		r.t.Fatalf("payment %s was refused", key)
	}
}

func TestARegionRejoinsAndTakesOverWithoutADeadParticipant(t *testing.T) {
	t.Parallel()
	r, bonus := startWithBonus(t)
	r.loseEastUnattended(false)
	bonus.in("west").open("kim", 5)
	bonus.in("west").mustPaySoon("missed", "ann", "eve", 60)

	r.launchWithoutBonus("east")
	r.awaitSetAside()
	r.awaitStatus("survives a region: partly", "east cannot use its database of bonus")
	bonus.in("west").open("joe", 0)
	bonus.in("west").mustPaySoon("skipped", "kim", "joe", 5)

	r.dev.region("west").Kill()
	r.mustPaySoon("alone", "ann", "eve", 1)
	noError(t, r.dev.region("east").Services[1].Launch())
	if isCommitted, answer := bonus.pay("outdated", "ann", "eve", 90); isCommitted {
		t.Errorf("an outdated database has let money be spent twice: %s", answer)
	}

	r.launch("west")
	r.awaitStatus("survives a region: yes")
	bonus.mustPaySoon("rest", "ann", "eve", 30)
	bonus.awaitTables(map[string]int{"ann": 0, "eve": 100, "kim": 0, "joe": 5})
}

// It is not parallel, because a hand-back of 512 slots on SQLite needs a whole core.
func TestAHungParticipantOfTheSurvivorDelaysNoFailoverAndNoRejoin(t *testing.T) {
	r, bonus := startWithBonus(t)
	hung := r.dev.region("west").Services[1]
	noError(t, hung.Signal(syscall.SIGSTOP))
	r.dev.region("east").Kill()
	r.in("west").mustPaySoon("alone", "ann", "eve", 1)

	r.launch("east")
	r.awaitStatus("survives a region: partly", "west cannot use its database of bonus")

	noError(t, hung.Signal(syscall.SIGCONT))
	r.awaitStatus("survives a region: yes")
	bonus.mustPaySoon("rest", "ann", "eve", 90)
	bonus.awaitTables(map[string]int{"ann": 0, "eve": 100})
}

func TestADeadParticipantOfTheSurvivorKeepsNoRegionWithAnEmptyEtcdOut(t *testing.T) {
	t.Parallel()
	r, bonus := startWithBonus(t)
	dead := r.dev.region("west").Services[1]
	dead.Kill()
	r.loseEastUnattended(false)
	noError(t, os.RemoveAll(filepath.Join(r.dir, "east", "coordinator", "data", "etcd")))

	r.launch("east")
	r.awaitSetAside()
	r.awaitStatus("survives a region: partly")

	noError(t, dead.Launch())
	r.awaitStatus("survives a region: yes")
	bonus.mustPaySoon("rest", "ann", "eve", 90)
	bonus.awaitTables(map[string]int{"ann": 0, "eve": 100})
}

func TestAParticipantThatIsDeadEverywhereDelaysNoPromotion(t *testing.T) {
	t.Parallel()
	r, bonus := startWithBonus(t)
	bonus.awaitTables(map[string]int{"ann": 90, "eve": 10})
	r.dev.region("west").Services[1].Kill()
	r.dev.region("east").Kill()
	r.in("west").mustPaySoon("in-west", "ann", "eve", 1)
	r.awaitStatus("region east is out")

	r.dev.region("west").Kill()
	r.launchWithoutBonus("east")
	r.mustPaySoon("in-east", "ann", "eve", 1)

	r.launchWithoutBonus("west")
	r.awaitStatus("survives a region: partly")
	for _, region := range devRegions {
		noError(t, r.dev.region(region).Services[1].Launch())
	}
	r.awaitStatus("survives a region: yes")
	bonus.mustPaySoon("rest", "ann", "eve", 90)
	bonus.awaitTables(map[string]int{"ann": 0, "eve": 100})
}
