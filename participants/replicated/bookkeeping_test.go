package replicated_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// These tests alter the tables that hold no balances. Each change must be found or be harmless.

// barrierTable qualifies the name of a table in the barrier's schema.
func (s *site) barrierTable(name string) string {
	table := s.p.Barrier().Table()
	return table[:strings.Index(table, ".")+1] + name
}

func TestABranchThatLostItsSlotIsRepaired(t *testing.T) {
	arbiter, _ := arbitertest.Start(t)
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		s := newScanner(t, arbiter, east, west)
		west.open(1000)
		east.do("paid", 100, "try", "confirm")
		west.do("paid", 100, "apply")
		for _, at := range []*site{east, west} {
			touched := at.barrierTable("lockstep_touched")
			for _, change := range []string{"DELETE FROM %s", "UPDATE %s SET slot = slot + 1", "UPDATE %s SET gid = 'x'", "UPDATE %s SET branch_id = 'x'"} {
				at.exec(fmt.Sprintf(change, touched) + " WHERE gid = 'paid'")
				s.wantNone(s.repair())
				if at.count(fmt.Sprintf("%s WHERE gid = 'paid' AND branch_id = '01' AND slot = %d", touched, annSlot)) != 1 {
					t.Fatalf("%s: the row was not restored", change)
				}
				if at.count(touched+" WHERE gid = 'paid' AND branch_id = '01'") != 1 {
					t.Fatalf("%s: the altered row is still there", change)
				}
			}
		}

		// A deployment without regions writes no such rows.
		east.exec("DELETE FROM " + east.barrierTable("lockstep_touched"))
		s.r.Ask = paidJournal{slot.FirstEpoch}
		s.wantNone(s.scan())
	})
}

func TestARestoredCancelIsCopiedAlthoughTheCursorHasPassedIt(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		east.do("untried", 1, "cancel")
		east.exec("DELETE FROM " + east.barrierTable("lockstep_touched"))
		handOver(t, east, west, 200, func() {
			east.fails("/lockstep/restore", `{"what":"slot","gid":"untried","branch":"01"}`, "account")
			east.fails("/lockstep/restore", `{"what":"slot","gid":"unknown","branch":"01","account":"a"}`, "no barrier rows")
			east.ok("POST", "/lockstep/restore", fmt.Sprintf(`{"what":"slot","gid":"untried","branch":"01","account":%q}`, ann))
			east.age(1600) // This is more than a catch-up rewinds.
		})
		wantError(t, west.call("untried", 1, "try"), 409, "too late")
	})
}

// abortedJournal reports the transaction of paidJournal as aborted.
type abortedJournal struct{ paidJournal }

func (j abortedJournal) Get(ctx context.Context, region, path string) ([]byte, error) {
	answer, err := j.paidJournal.Get(ctx, region, path)
	return bytes.ReplaceAll(answer, []byte(`"commit":true`), []byte(`"commit":false`)), err
}

func TestACancelThatAHandoverLeftBehindIsReportedUntilTheHomeHasIt(t *testing.T) {
	arbiter, _ := arbitertest.Start(t)
	withHistory(t, func(t *testing.T, east, west *site) {
		s := newScanner(t, arbiter, east, west)
		s.r.Ask = abortedJournal{paidJournal{101}}
		east.do("paid", 100, "cancel")
		east.exec("DELETE FROM " + east.barrierTable("lockstep_touched"))
		handOver(t, east, west, 200, func() {})
		s.r.Owners[annSlot] = slot.Owner{Region: "west", Epoch: 201, Status: slot.Active, Seal: &slot.Seal{Epoch: 101}}
		if found := s.repair(); len(found) != 1 || !strings.Contains(found[0].Text, "west lacks the cancel") {
			t.Fatalf("left for review: %+v", found)
		}
		west.do("paid", 100, "cancel")
		s.wantNone(s.repair())
	})
}

func TestDriftAfterAHandoverIsFound(t *testing.T) {
	arbiter, _ := arbitertest.Start(t)
	withHistory(t, func(t *testing.T, east, west *site) {
		s := newScanner(t, arbiter, east, west)
		wantReview := func(change, text string) {
			t.Helper()
			found := s.scan()
			if len(found) != 1 || found[0].Class != reconcile.AmountAltered || found[0].Repair != "" || !strings.Contains(found[0].Text, text) {
				t.Fatalf("%s: got %+v, want a finding for review with %q", change, found, text)
			}
		}
		east.do("paid", 100, "try", "confirm")
		east.do("untried", 1, "cancel")
		east.do("open", 10, "try")
		handOver(t, east, west, 200, func() {})
		s.r.Owners[annSlot] = slot.Owner{Region: "west", Epoch: 201, Status: slot.Active, Seal: &slot.Seal{Epoch: 101}}
		s.wantNone(s.scan())

		// The new owner has not been announced to east yet.
		east.exec("UPDATE "+east.barrierTable("lockstep_fence")+" SET copied = ? WHERE slot = ?", false, annSlot)
		s.wantNone(s.repair())

		fence := west.barrierTable("lockstep_fence")
		ofAnn := fmt.Sprint(fence, " WHERE slot = ", annSlot)
		_, backup := west.onlyRow(ofAnn)
		west.exec("DELETE FROM " + ofAnn)
		wantReview("delete the new home's fence", "do not adopt it again")
		west.exec("INSERT INTO "+fence+" VALUES (?"+strings.Repeat(", ?", len(backup)-1)+")", backup...)

		released := east.barrierTable("lockstep_released")
		_, original := east.onlyRow(released)
		for _, change := range []string{"slot = slot + 5000", "epoch = 300", "let_go = 1", "let_go = 2", "snapshot = substr(snapshot, 1, 40)", "snapshot = '{}'"} {
			east.exec("UPDATE " + released + " SET " + change)
			wantReview(change, "lockstep_released")
			east.replaceRows(released, original)
		}
		east.exec("DELETE FROM " + released)
		s.wantNone(s.scan())

		if east.dialect.Dialect == barrier.PostgreSQL {
			east.exec("UPDATE " + east.p.Barrier().Table() + " SET id = id + 1000000 WHERE op = 'cancel'")
			wantReview("raise an id", "untried")
		}
		east.exec("UPDATE " + east.p.Barrier().Table() + " SET id = -id WHERE op = 'cancel'")
		wantReview("lower an id", "untried")
		east.exec("DELETE FROM " + east.p.Barrier().Table() + " WHERE op = 'cancel'")
		wantReview("delete the cancel", "untried")
	})
}

// handOver moves ann's slot as a coordinator does. prepared runs before the release.
func handOver(t *testing.T, from, to *site, epoch int64, prepared func()) {
	t.Helper()
	must(t, catchUp(from, to).Prepare(t.Context(), []int{annSlot}))
	prepared()
	release := from.releaseLive(epoch)
	must(t, catchUp(from, to).Complete(t.Context(), []int{annSlot}))
	to.adopt(epoch+1, "", release)
}

// TestHarmlessAlterations checks the exemptions of the chaos suite's drift sweep. After each change, late calls and a handover
// with a lagging posting, a cancel and a hold must have their usual results.
func TestHarmlessAlterations(t *testing.T) {
	withHistory(t, func(t *testing.T, from, to *site) {
		changes := []string{
			"DELETE FROM {barrier} WHERE op = 'try' AND gid LIKE 'paid%'",
			"DELETE FROM lockstep_entry WHERE state = 'voided'",
			"UPDATE {schema}lockstep_touched SET durability = 'x'",
			"DELETE FROM {schema}lockstep_released",
			"DELETE FROM lockstep_slot", "DELETE FROM lockstep_cursor",
			"UPDATE lockstep_cursor SET anchor = 'x'",
		}
		for _, column := range []string{"settled", "held", "counts"} {
			changes = append(changes, fmt.Sprintf("UPDATE lockstep_slot SET %s = %[1]s + 1000000", column))
		}
		for _, column := range []string{"row_id", "released"} {
			changes = append(changes, fmt.Sprintf("UPDATE lockstep_cursor SET %s = %[1]s + 1000000", column))
		}
		var step int64
		for _, change := range changes {
			altered := from // It is the source of one handover, and the target of the next.
			for range 2 {
				t.Log(change)
				step++
				paid, cancelled, open := fmt.Sprint("paid", step), fmt.Sprint("cancelled", step), fmt.Sprint("open", step)
				repeatCalls := func(home *site) {
					home.do(paid, 1, "try", "confirm")
					wantError(t, home.call(cancelled, 1, "try"), 409, "too late")
					home.do(cancelled, 1, "cancel")
					home.want(990-step, 10, step)
				}
				handOver(t, from, to, 100*(step+1), func() {
					from.do(paid, 1, "try", "confirm")
					from.do(cancelled, 1, "try", "cancel")
					altered.exec(strings.NewReplacer("{barrier}", altered.p.Barrier().Table(), "{schema}", altered.barrierTable("")).Replace(change))
					from.do(open, 10, "try")
					repeatCalls(from)
				})
				to.want(990-step, 10, step)
				repeatCalls(to)
				to.do(open, 10, "cancel")
				from, to = to, from
			}
		}
	})
}
