package e2e

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestARejoinPassesAnAccountThatAHandoverHasBlocked(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	blocked := s.accounts.moving[1]
	s.restartWith("--survive=region")
	s.awaitProtected()
	s.alterWallet("west", "UPDATE ledger_account SET credits_posted = credits_posted + 5 WHERE id = ?", blocked)
	handover := s.tool("handover", "--from", "east", "--to", "west", "--slots", strconv.Itoa(slot.Of(blocked)), "--accounts-wait", "2s")
	if code := handover.ended(time.Minute); code != 1 || !strings.Contains(handover.text(), blocked) {
		t.Fatalf("exit %d:\n%s", code, handover.text())
	}

	s.killRegion("east")
	s.await("west has all slots", func(_ survival.Roster, owners *slot.Map) bool { return activeSlots(owners)["west"] == slot.Count })
	s.revive("east")
	s.await("east is current", func(r survival.Roster, _ *slot.Map) bool {
		report, err := s.arb.Get(t.Context(), "recovery", "east")
		if text := string(report.Value); err == nil && (strings.Contains(text, "unusable accounts") || strings.Contains(text, "findings are unresolved")) {
			t.Fatalf("the account stops the recovery: %s", text)
		}
		return r.Regions["east"].State == survival.Current
	})
	s.wantBlocked("west", blocked)
	s.awaitOutput("region verify --slots 0", false, "unusable accounts in west: 1", blocked)

	s.killRegion("west") // Nothing has shown that east's replica is right.
	s.await("east has all slots", func(_ survival.Roster, owners *slot.Map) bool { return activeSlots(owners)["east"] == slot.Count })
	eventually(t, time.Minute, "the account is blocked at its new home", func() bool {
		code, text, err := branchCall(s.wallet["east"]+"/wallet/pay/try", "direct", "01", "try", walletBranch("", "pay", blocked, 1).Payload, nil)
		if code == http.StatusOK {
			t.Fatal("east has taken a debit")
		}
		return err == nil && strings.Contains(text, "account_blocked")
	})
}
