package ledger_test

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func TestASlotWithManyAccountsMovesWithFewStatements(t *testing.T) {
	const accounts = 200
	from, to := newSurvivor(t, openCounted(t)), newSurvivor(t, openCounted(t))
	for i := range accounts {
		from.wallet(fmt.Sprint("{many}", i), 100)
		if i != 7 {
			to.wallet(fmt.Sprint("{many}", i), 100)
		}
	}
	if _, err := to.db.Exec("UPDATE ledger_account SET credits_posted = 101 WHERE id = '{many}9'"); err != nil {
		t.Fatal(err)
	}
	before := statements.Load()
	move(from, to, "many")
	if took := statements.Load() - before; took > accounts {
		t.Errorf("moving %d accounts took %d statements", accounts, took)
	}
	to.want(200, "", "/pay", "opened", "try", "{many}7", 100, taken)
	to.want(200, "", "/pay", "equal", "try", "{many}8", 100, taken)
	to.want(425, "account_blocked", "/pay", "altered", "try", "{many}9", 1, taken)
}

func TestAReleaseHasTheBalanceOfEachAccountOfItsSlot(t *testing.T) {
	ids := map[ledger.Mode]string{ledger.Direct: "{茶'}", ledger.Serial: "a{茶'}{b}", ledger.Buffered: "}{茶'}", ledger.Aggregated: "{茶'}}", ledger.Split: "茶'"}
	for name, open := range openers {
		t.Run(name, func(t *testing.T) {
			s := newSurvivor(t, open(t))
			s.wallet("payer", 1000)
			for mode, id := range ids {
				if err := s.OpenAccount(ctx, s.db, ledger.Account{ID: id, Currency: "CNY", Mode: mode, Shards: map[ledger.Mode]int{ledger.Split: 4}[mode]}); err != nil {
					t.Fatal(err)
				}
				for gid, post := range map[string]bool{"held": false, "posted": true} {
					transfer := ledger.Transfer{Gid: gid, Branch: string(mode), Legs: []ledger.Leg{leg("payer", id, int64(len(gid)))}}
					err := sqldb.InTx(ctx, s.db, func(tx *sql.Tx) error {
						if err := s.Hold(ctx, tx, transfer); err != nil || !post {
							return err
						}
						return s.Post(ctx, tx, transfer)
					})
					if err != nil {
						t.Fatal(err)
					}
				}
			}
			var released struct {
				Accounts []struct {
					ID      string
					Pending int64 `json:"credits_pending"`
					Posted  int64 `json:"credits_posted"`
				}
			}
			err := sqldb.InTx(ctx, s.db, func(tx *sql.Tx) error {
				raw, err := ledger.Slots{Ledger: s.Ledger}.Take(ctx, tx, barrier.SlotOf("茶'"), nil)
				if err != nil {
					return err
				}
				return json.Unmarshal(raw, &released)
			})
			if err != nil || len(released.Accounts) != len(ids) {
				t.Fatalf("%+v (%v)", released, err)
			}
			for _, a := range released.Accounts {
				if a.Pending != 4 || a.Posted != 6 {
					t.Errorf("%+v, want 4 pending and 6 posted", a)
				}
			}
			if s.dialect != barrier.PostgreSQL {
				return
			}
			for _, id := range []string{"", "acct1", "{}", "{}{a}", "{a", "a}", "}a{", "{{a}", `\x41`, "é😀"} {
				var got int
				if err := s.db.QueryRow("SELECT "+s.prefix+"slot_of($1) FROM pg_index WHERE indexrelid = $2::regclass", id, s.prefix+"account_slot").Scan(&got); err != nil || got != barrier.SlotOf(id) {
					t.Errorf("the slot of %q is %d, want %d (%v)", id, got, barrier.SlotOf(id), err)
				}
			}
		})
	}
}

func TestUnusableAccountsCanBeListedBySlot(t *testing.T) {
	for name, open := range openers {
		t.Run(name, func(t *testing.T) {
			s := newSurvivor(t, open(t))
			for _, id := range []string{"{a}good", "{a}deleted", "{b}deleted"} {
				s.wallet(id, 100)
			}
			if _, err := s.db.Exec("DELETE FROM " + s.prefix + "account WHERE id LIKE '%deleted'"); err != nil {
				t.Fatal(err)
			}
			for only, want := range map[string]int{"": 2, fmt.Sprint("0,", barrier.SlotOf("a")): 1, "0": 0} {
				if got := s.ok("GET", "/lockstep/unusable?only="+only, ""); strings.Count(got, "is missing") != want || strings.Contains(got, "good") {
					t.Errorf("only=%s: %s", only, got)
				}
			}
			if status, text := s.ask("GET", "/lockstep/unusable?only=1024", "", nil); status != 400 {
				t.Errorf("%d %s", status, text)
			}
		})
	}
}
