package replicated_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

func (s *site) switchToFormat4() {
	_, err := history.Ask[history.Progress](s.t.Context(), s.history, history.DoEnable, history.Enabling{ReplaceRows: true})
	must(s.t, err)
}

// withReplacedRows is withHistory in format 4.
func withReplacedRows(t *testing.T, test func(t *testing.T, east, west *site)) {
	withHistory(t, func(t *testing.T, east, west *site) {
		east.switchToFormat4()
		west.switchToFormat4()
		test(t, east, west)
	})
}

// wantStored counts the rows of the barrier's table and of lockstep_touched.
func (s *site) wantStored(rows, slots int) {
	s.t.Helper()
	if r, t := s.count(s.p.Barrier().Table()), s.count(s.barrierTable("lockstep_touched")); r != rows || t != slots {
		s.t.Fatalf("%d barrier rows and %d slots are stored, want %d and %d", r, t, rows, slots)
	}
}

// evidence returns what a failover and a drift scan learn about some branches.
func (s *site) evidence(keys []barrier.BranchKey) string {
	s.t.Helper()
	ops, err := s.p.Barrier().Ops(s.t.Context(), keys)
	must(s.t, err)
	var slots []int
	for _, k := range keys {
		slots = append(slots, barrier.SlotOf(k.Gid))
		if ops[k]["confirm"] != "" { // A repeated try leaves its row only where the others are stored.
			delete(ops[k], "try")
		}
	}
	tries, err := s.p.Barrier().Tries(s.t.Context(), slots)
	must(s.t, err)
	for i := range tries {
		if tries[i].State == barrier.StateConfirmed { // That row can also say global.
			tries[i].Durability = ""
		}
	}
	return fmt.Sprint(ops, tries)
}

// The calls include repeats, late tries, empty cancels, contradictions and refusals. Some branches span the switch.
func TestReplacedRowsGiveTheSameAnswersAsStoredOnes(t *testing.T) {
	t.Parallel()
	users := []string{"a", "b", "c", "unopened"}
	for name, create := range databases {
		t.Run(name, func(t *testing.T) {
			replaced, stored := newBatchSite(t, create, users[:3]...), newBatchSite(t, sqlite, users[:3]...)
			random := rand.New(rand.NewPCG(54, 0))
			for round := range 16 {
				if round == 3 {
					replaced.switchToFormat4()
				}
				var ends, tries []*batchpb.BranchCall
				var keys []barrier.BranchKey
				for n := round * 6; n < round*6+24; n++ { // Each branch appears in four rounds.
					op := []string{"try", "try", "try", "hold", "confirm", "confirm", "cancel", "apply"}[random.IntN(8)]
					call := spendCall(fmt.Sprintf("g%03d", n/3), op, users[n%4], 1+n%7)
					call.BranchId, call.Epoch, call.AccountEpoch = fmt.Sprint(n%3), 101, 101
					if n/3%2 == 0 {
						call.Headers = map[string]string{barrier.HeaderDurability: barrier.DurabilityGlobal}
					}
					keys = append(keys, barrier.BranchKey{Gid: call.Gid, Branch: call.BranchId})
					if op == "try" || op == "hold" {
						tries = append(tries, call)
					} else {
						ends = append(ends, call)
					}
				}
				calls := append(ends, tries...) // the order in which a batch runs them
				for some := range slices.Chunk(calls, 1+round%2*len(calls)) {
					if got, want := replaced.batch(some...), stored.batch(some...); !slices.Equal(got, want) {
						t.Fatalf("round %d: %v with replaced rows, %v with stored ones, for %v", round, got, want, some)
					}
				}
				if got, want := replaced.evidence(keys), stored.evidence(keys); got != want {
					t.Fatalf("round %d: the replaced rows say\n%s\nand the stored ones\n%s", round, got, want)
				}
			}
			if got, want := replaced.ok("GET", "/lockstep/check", ""), stored.ok("GET", "/lockstep/check", ""); got != want {
				t.Errorf("the accounts are\n%s\nwith replaced rows, and otherwise\n%s", got, want)
			}
			if n := replaced.count("lockstep_outcome"); n < 10 {
				t.Errorf("only %d transactions have replaced rows", n)
			}
		})
	}
}

func TestAPostedBranchLeavesNoBarrierRows(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		for _, id := range []string{"01", "02"} {
			try := east.identity("paid", "try")
			try.BranchID, try.Global = id, true
			must(t, east.p.Call(t.Context(), "/spend/try", try, payload(100)))
		}
		east.wantStored(2, 0)
		east.start() // A new process reads the format from the database.
		east.do("paid", 100, "confirm", "try", "confirm", "apply", "hold")
		east.do("other", 1, "try", "confirm")
		east.wantStored(1, 0)
		west.do("paid", 100, "apply", "apply", "hold")
		west.wantStored(0, 0)
		east.want(799, 100, 101)
		west.want(900, 0, 100)

		// A failover must still learn that the open try's transaction is global and committed.
		tries, err := east.p.Barrier().Tries(t.Context(), []int{barrier.SlotOf("paid")})
		if got := fmt.Sprint(tries); err != nil || got != "[{{paid 01} tcc global confirmed} {{paid 02} tcc global tried}]" {
			t.Errorf("the tries are %s (%v)", got, err)
		}
		east.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":202}]`, annSlot))
		if again, err := east.p.Barrier().Tries(t.Context(), []int{barrier.SlotOf("paid")}); err != nil || !slices.Equal(again, tries) {
			t.Errorf("after the hold was given up, the tries are %v (%v)", again, err)
		}
	})
}

func TestACancelOfAReplacedBranchIsAContradiction(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		east.do("confirmed", 100, "try", "confirm")
		east.do("applied", 10, "apply")
		for _, gid := range []string{"confirmed", "applied"} {
			if err := east.call(gid, 1, "cancel"); !errors.Is(err, barrier.ErrContradiction) {
				t.Errorf("the cancel of %s gives %v", gid, err)
			}
		}
		east.wantStored(0, 0)
		east.want(890, 0, 110)
	})
}

// The account has more postings than an ordinary apply compares with its record.
func TestOneLostRowPostsNothingTwice(t *testing.T) {
	arbiter, _ := arbitertest.Start(t)
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		s := newScanner(t, arbiter, east, west)
		east.do("paid", 100, "try", "confirm")
		west.do("paid", 100, "apply")
		for at, repeats := range map[*site][]string{east: {"try", "hold", "confirm", "apply"}, west: {"hold", "apply"}} {
			at.applyMany("lagging", 101)
			for _, loss := range []struct {
				statement string
				class     reconcile.Class
			}{
				{"DELETE FROM lockstep_entry WHERE gid = 'paid'", reconcile.EffectMissing},
				{"UPDATE lockstep_entry SET amount = 1 WHERE gid = 'paid'", reconcile.EffectMissing},
				{"DELETE FROM lockstep_outcome WHERE branches LIKE '_01%'", reconcile.RowMissing},
			} {
				at.exec(loss.statement)
				if found := s.scan(); !slices.ContainsFunc(found, func(f reconcile.Finding) bool { return f.Class == loss.class && f.Gid == "paid" }) {
					t.Fatalf("%s: no %s among %+v", loss.statement, loss.class, found)
				}
				if loss.class == reconcile.EffectMissing { // Otherwise a repeat would write the missing row itself.
					at.do("paid", 100, repeats...)
					at.want(799, 0, 201)
				}
				if err := at.call("paid", 100, "cancel"); at == east && !errors.Is(err, barrier.ErrContradiction) {
					t.Fatalf("%s: the cancel gives %v", loss.statement, err)
				}
				s.wantNone(s.repair())
				at.do("paid", 100, repeats...)
				at.want(799, 0, 201)
			}
		}
	})
}

func TestAHoldThatArrivesAfterItsEntryWasLostIsNotPostedAgain(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		east.do("paid", 100, "try")
		release := east.release(200)
		west.do("paid", 100, "apply")
		west.exec("DELETE FROM lockstep_entry")
		west.adopt(202, "", release)
		west.do("paid", 100, "apply", "confirm")
		west.want(900, 0, 100)
	})
}

func TestAnAddedOutcomeSkipsNoCheckAndNoPosting(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		for _, at := range []*site{east, west} {
			at.do("paid", 100, "apply")
			at.exec("INSERT INTO lockstep_outcome VALUES (?, ?)", outcome.ID("credits", "next"), outcome.Confirmed.Line("01"))
		}
		wantError(t, east.call("next", 5000, "try"), 409, "insufficient credits")
		east.do("next", 50, "try", "apply", "confirm")
		west.do("next", 50, "apply", "apply")
		east.want(850, 0, 150)
		west.want(850, 0, 150)
	})
}

func TestAnAlteredLineDoesNotHideTheNextOne(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, _, west *site) {
		west.do("paid", 100, "apply")
		west.exec("UPDATE lockstep_outcome SET branches = '=01~'")
		must(t, west.compact(time.Minute))
		west.do("paid", 100, "apply")
		west.want(900, 0, 100)
	})
}

// applyMany posts branches of one transaction, of 1 each.
func (s *site) applyMany(gid string, branches int) {
	s.t.Helper()
	errs := make([]error, branches)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			call := s.identity(gid, "apply")
			call.BranchID = fmt.Sprint("many-", i)
			errs[i] = s.untilAnswered("apply", call)
		})
	}
	wg.Wait()
	must(s.t, errors.Join(errs...))
}

// untilAnswered repeats a call of 1 whose outcome is unknown, as a coordinator does.
func (s *site) untilAnswered(op string, call *barrier.Call) (err error) {
	for range 50 {
		attempt := *call
		err = s.p.Call(s.t.Context(), "/spend/"+op, &attempt, payload(1))
		if err == nil || errors.Is(err, barrier.ErrContradiction) || errors.Is(err, barrier.ErrRefused) || errors.Is(err, barrier.ErrNotTried) {
			break
		}
	}
	return err
}

func TestConcurrentCallsEndAReplacedBranchOnce(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		other := *east
		other.start()
		var posted int64
		for n := range 24 {
			gid, ops := fmt.Sprint("race-", n), []string{"apply", "cancel", "try", "apply"}
			if n%2 == 0 {
				east.do(gid, 1, "try")
				ops[0] = "confirm"
			}
			if n%3 == 0 { // Without a cancel, no try may be refused.
				ops[1] = "try"
			}
			errs := make([]error, len(ops))
			var wg sync.WaitGroup
			for i, op := range ops {
				wg.Go(func() { errs[i] = []*site{east, &other}[i%2].untilAnswered(op, east.identity(gid, op)) })
			}
			wg.Wait()
			isPosted := errs[0] == nil
			if ops[1] == "try" {
				must(t, errors.Join(errs...))
			} else if loser := map[bool]error{true: errs[1], false: errs[0]}[isPosted]; !errors.Is(loser, barrier.ErrContradiction) || isPosted != (errs[3] == nil) {
				t.Fatalf("%v gave %v", ops, errs)
			}
			if isPosted {
				posted++
			}
		}
		east.want(1000-posted, 0, posted)
	})
}

// Each side of the switch has a failover, after which the client and the coordinator repeat everything.
func TestARetryAcrossTheSwitchAndTwoFailoversPostsOnce(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		failOver := func(from, to *site, epoch int64) {
			to.adopt(epoch, "&forced=true&at_risk=allow", "")
			from.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":%d}]`, annSlot, epoch))
		}
		east.do("before", 100, "try", "confirm")
		west.do("before", 100, "apply")
		east.do("spanning", 10, "try")
		failOver(east, west, 202)
		west.do("before", 100, "try", "confirm")
		west.do("spanning", 10, "try")

		east.switchToFormat4()
		west.switchToFormat4()
		west.do("spanning", 10, "try", "confirm")
		west.do("after", 1, "try", "confirm")
		east.do("after", 1, "apply")
		east.do("spanning", 10, "apply")
		failOver(west, east, 301)
		for gid, amount := range map[string]int64{"before": 100, "spanning": 10, "after": 1} {
			east.do(gid, amount, "hold", "try", "confirm", "apply")
			west.do(gid, amount, "apply")
		}
		east.want(889, 0, 111)
		west.want(889, 0, 111)
	})
}

func TestAHandoverCopiesPostingsThatHaveNoRows(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		slots := []int{annSlot}
		east.do("old", 100, "try", "confirm")
		east.do("open", 300, "try")
		// More than a page of newer postings, in another slot, hides it from the narrow window.
		east.insertMany("lockstep_entry (participant, gid, branch_id, account, amount, currency, debit, handler, payload, state, risk_epoch, changed_ms, checksum)", 2100, func(i int) string {
			return fmt.Sprintf("('credits', 'other-%d', '01', 'other', 1, '', false, 'spend', '{}', 'posted', 0, %d, 0)", i, time.Now().UnixMilli()+int64(i))
		})
		east.do("ending", 20, "try")
		must(t, byDigest(east, west).Prepare(t.Context(), slots))
		west.want(900, 0, 100)

		// On SQLite, the cancel's rows take the id of the try that the confirm has deleted.
		east.do("ending", 20, "confirm")
		east.do("untried", 1, "cancel")
		east.do("cancelled", 1, "try", "cancel")
		release := east.releaseLive(200)
		must(t, byDigest(east, west).Complete(t.Context(), slots))
		west.adopt(202, "", release)
		west.do("ending", 20, "try", "apply", "confirm")
		for _, gid := range []string{"untried", "cancelled"} {
			wantError(t, west.call(gid, 1, "try"), 409, "too late")
		}
		west.do("open", 300, "confirm")
		west.want(580, 0, 420)

		// A full snapshot has them too.
		west.do("lagging", 5, "try", "confirm")
		west.do("held", 1, "try")
		east.adopt(301, "", west.release(300))
		east.do("lagging", 5, "apply")
		east.do("held", 1, "cancel")
		east.want(575, 0, 425)
	})
}

// The ids of deleted tries leave a gap that is longer than a page.
func TestACatchUpPassesAnOldOpenTry(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		east.do("open", 1, "try")
		east.exec("INSERT INTO " + east.p.Barrier().Table() + " (id, trans_type, gid, branch_id, op, barrier_id, reason) VALUES (500000, 'tcc', 'new', '01', 'try', '01', 'try')")
		c, pages := catchUp(east, west), 0
		c.Source = func(ctx context.Context, path string, body []byte) ([]byte, error) {
			if pages++; pages > 10 {
				return nil, errors.New("the cursor does not advance")
			}
			return east.history(ctx, path, body)
		}
		must(t, c.Prepare(t.Context(), []int{annSlot}))
	})
}

// A cursor that has lost its row starts over, and reads every cancel again.
func TestACursorOutlivesTheTriesBeforeIt(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		read := func(after history.Cursor) history.Page {
			page, err := history.Ask[history.Page](t.Context(), east.history, history.DoRead, history.Read{Slots: []int{annSlot}, After: []history.Cursor{after}, Window: 10})
			must(t, err)
			return page
		}
		east.do("untried", 1, "cancel")
		east.do("open", 1, "try")
		cursor := read(history.Cursor{}).Through
		east.do("open", 1, "confirm")
		if page := read(cursor); page.From == 0 || strings.Contains(string(page.Content), "untried") {
			t.Errorf("the page after %+v starts at %d and has %s", cursor, page.From, page.Content)
		}
	})
}

func TestCompactionEndsTheReplacementAndItsBlock(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		block, err := json.Marshal(map[string]any{"slot": annSlot, "epoch": 101, "gid": "paid", "branch": "01", "path": "/spend/apply", "payload": payload(100)})
		must(t, err)
		east.ok("POST", "/lockstep/blocks", string(block))
		wantBlocks := func(n int) {
			t.Helper()
			if blocks, err := east.p.Barrier().Blocks(t.Context()); err != nil || len(blocks) != n {
				t.Fatalf("the blocks are %v (%v), want %d", blocks, err, n)
			}
		}
		wantBlocks(1)
		east.do("paid", 100, "apply")
		wantBlocks(0)
		must(t, east.compact(time.Minute))
		wantBlocks(0)
		wantError(t, east.ownTry("paid", 100), 409, "already_committed")
		east.do("paid", 100, "apply")
		east.want(900, 0, 100)
		if audit := east.ok("GET", "/lockstep/audit?since=0", ""); strings.Contains(audit, "faults") {
			t.Errorf("the audit finds faults: %s", audit[strings.Index(audit, "faults"):])
		}
	})
}

func TestClosingAnAccountKeepsTheEvidenceOfItsPostings(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, _, west *site) {
		west.upgrade()
		west.do("paid", 100, "apply")
		must(t, west.send("close", "open", "", "apply"))
		west.do("lagging", 1, "apply")
		west.adopt(202, "&forced=true&at_risk=allow", "")
		for gid, amount := range map[string]int64{"paid": 100, "lagging": 1} {
			west.do(gid, amount, "try", "confirm")
			if err := west.call(gid, amount, "cancel"); branch.Status(err) == 200 {
				t.Errorf("the cancel of %s has succeeded", gid)
			}
		}
		west.want(899, 0, 101)
	})
}

func TestAMarkedHoldIsNoDrift(t *testing.T) {
	arbiter, _ := arbitertest.Start(t)
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		s := newScanner(t, arbiter, east, west)
		east.do("paid", 100, "try", "confirm")
		west.do("paid", 100, "apply")
		east.do("open", 1, "try")
		if audit := east.ok("GET", "/lockstep/audit?since=0", ""); strings.Contains(audit, `"open"`) {
			t.Fatalf("the audit lists the hold: %s", audit[strings.LastIndex(audit, "epoch"):])
		}
		east.exec("DELETE FROM " + east.p.Barrier().Table())
		s.wantNone(s.repair())
		east.wantStored(1, 0)
	})
}

func TestABlockDoesNotDelayTheRepeatOfAPostedTry(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, _, west *site) {
		west.adopt(202, "&forced=true&at_risk=allow", "")
		west.do("paid", 100, "try", "confirm")
		west.ok("POST", "/lockstep/repair", fmt.Sprintf(`{"do":"block","account":%q,"cause":"a test"}`, ann))
		wantError(t, west.call("next", 1, "try"), 425, "account_blocked")
		west.do("paid", 100, "try")
		west.want(900, 0, 100)
	})
}

// The calls of a batch run one by one if their account was locked recently.
func TestRowsThatALaterCallOfTheBatchRestoresAreKept(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		b, paid := east.p.Barrier(), barrier.BranchKey{Gid: "paid", Branch: "01"}
		calls := []*barrier.Call{east.identity("paid", "confirm"), east.identity("z-close", "confirm")}
		calls[0].Replaceable = true
		results := b.DoAll(t.Context(), 0, calls, func(i int, tx *sql.Tx) error {
			if i == 0 {
				calls[0].Replacement = barrier.Replaced
				_, err := tx.ExecContext(t.Context(), east.dialect.Q("INSERT INTO lockstep_outcome VALUES (?, ?)"), outcome.ID("credits", "paid"), outcome.Applied.Line("01"))
				return err
			}
			err := b.RestoreReplaced(t.Context(), tx, map[barrier.BranchKey]string{paid: ann})
			_, folded := tx.ExecContext(t.Context(), east.dialect.Q("UPDATE lockstep_outcome SET branches = ?"), outcome.Applied.Line("01")+outcome.FoldedPosted.Line("01"))
			return errors.Join(err, folded)
		})
		must(t, errors.Join(results[0].Err, results[1].Err))
		if ops, err := b.Ops(t.Context(), []barrier.BranchKey{paid}); err != nil || ops[paid]["confirm"] == "" {
			t.Errorf("the branch has the rows %v (%v)", ops[paid], err)
		}
	})
}

// A recovery copies the outcomes that another region has compacted.
func TestACopiedOutcomeDoesNotEndTheReplacement(t *testing.T) {
	arbiter, _ := arbitertest.Start(t)
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		east.do("paid", 100, "try", "confirm")
		west.do("paid", 100, "apply")
		east.exec("UPDATE lockstep_outcome SET branches = ?", outcome.Confirmed.Line("01")+outcome.FoldedPosted.Line("01"))
		s := newScanner(t, arbiter, east, west)
		s.wantNone(s.scan())
	})
}
