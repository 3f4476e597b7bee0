package dev

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/bench/careless"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file forces the order in which a failover rebuilds a transaction from the holds of a repeat: the client sends only
// its tries again, and the operator commits the gid before the failed region returns.

// repeatedTries is a transaction that east has committed, and the tries that its client then sends to west.
type repeatedTries struct {
	original, repeat *careless.Script
	// isIdentical means that the repeat has tried a whole transfer of the original, without a change.
	isIdentical bool
}

func triesOf(s *careless.Script) []careless.Call {
	return slices.DeleteFunc(slices.Clone(s.Calls), func(call careless.Call) bool { return call.Verb != "try" })
}

// repeatTransfers returns each alteration of a transfer between each pair of homes.
func repeatTransfers(services []careless.Service) (all []repeatedTries) {
	changes := maps.Clone(alterations)
	changes["another payer"] = func(q *transferRequest) { q.payer = "bob" }
	changes["another transfer"] = func(q *transferRequest) { q.debitID, q.creditID, q.payer, q.payee = "03", "04", "bob", "ann" }
	changes["only the debit"], changes["only the credit"] = changes[""], changes[""]
	for service := range services {
		for _, accounts := range [][2]string{{"ann", "dan"}, {"eve", "dan"}, {"ann", "joe"}, {"eve", "joe"}} { // West is the home of eve and joe.
			for _, name := range slices.Sorted(maps.Keys(changes)) {
				gid, amount := fmt.Sprintf("{bob}r%d", len(all)), 100+len(all)
				request := transferRequest{service, "01", "02", accounts[0], accounts[1], amount, amount}
				original := request.script(services, gid, careless.StyleExecute)
				changes[name](&request)
				repeat := request.script(services, gid, careless.StyleBegin)
				repeat.Calls, repeat.Mistakes = triesOf(repeat), []string{name}
				switch name {
				case "only the debit":
					repeat.Calls = repeat.Calls[:1]
				case "only the credit":
					repeat.Calls = repeat.Calls[1:]
				}
				all = append(all, repeatedTries{original, repeat, name == ""})
			}
		}
	}
	return all
}

// repeatFirstTransfer returns a transaction with further branches, of which the client tries only the first transfer again.
func repeatFirstTransfer(services []careless.Service, gid string, first transferRequest, repeatedAmount int, further ...careless.Branch) repeatedTries {
	original := first.script(services, gid, careless.StyleExecute)
	original.Calls[0].Branches = append(original.Calls[0].Branches, further...)
	isIdentical := repeatedAmount == first.debit
	first.debit, first.credit = repeatedAmount, repeatedAmount
	repeat := first.script(services, gid, careless.StyleBegin)
	repeat.Calls = triesOf(repeat)
	return repeatedTries{original, repeat, isIdentical}
}

// repeatLargerTransactions returns transactions whose records do not show all that is posted, and their changes by account.
func repeatLargerTransactions(services []careless.Service) (all []repeatedTries, changes map[string]int64) {
	changes = map[string]int64{}
	for i, s := range services {
		second := []careless.Branch{s.Branch("03", s.Debit, "bob", 5), s.Branch("04", s.Credit, "dan", 5)}
		all = append(all,
			repeatFirstTransfer(services, fmt.Sprint("{bob}same", i), transferRequest{i, "01", "02", "ann", "joe", 70, 70}, 70, second...),
			repeatFirstTransfer(services, fmt.Sprint("{bob}less", i), transferRequest{i, "01", "02", "ann", "dan", 80, 80}, 9, second...))
		// The identical repeat is completed by the original. The altered one replaces it.
		for account, change := range map[string]int64{"ann": -70 - 9, "joe": 70, "bob": -5, "dan": 5 + 9} {
			changes[s.Name+" "+account] = change
		}
	}
	return all, changes
}

func scriptsOf(all []repeatedTries) (originals, repeats []*careless.Script) {
	for _, c := range all {
		originals, repeats = append(originals, c.original), append(repeats, c.repeat)
	}
	return originals, repeats
}

// awaitRebuilt waits until west has rebuilt every gid that has a hold there, and returns those gids.
func (r *carelessRun) awaitRebuilt() map[string]bool {
	held := map[string]bool{}
	for _, service := range r.Services {
		var holds []protocol.BranchKey
		path := fmt.Sprint(protocol.Holds, "?before=", int64(math.MaxInt64))
		noError(r.t, protocol.Client{HTTP: http.DefaultClient, Endpoint: service.URLs["west"]}.Get(r.t.Context(), path, &holds))
		for _, hold := range holds {
			held[hold.Gid] = true
		}
	}
	r.await("west has rebuilt every gid with a hold", func() string {
		var page struct{ Transactions []struct{ Gid string } }
		_, answer := r.Send(r.t.Context(), http.MethodGet, "http://"+r.addresses["west admin"]+"/v1/transactions?status=in-doubt&limit=500", nil)
		if err := json.Unmarshal([]byte(answer), &page); err != nil || len(page.Transactions) < len(held) {
			return fmt.Sprintf("%d of %d are in doubt: %.200s %v", len(page.Transactions), len(held), answer, err)
		}
		return ""
	})
	return held
}

func (r *carelessRun) commitAsOperator(gid string) (string, error) {
	return r.operate("tx", "resolve", gid, "--commit", "--reason", "the client saw a commit", "--region", "west", "-o", "json")
}

func TestAnOperatorsCommitOfRepeatedTriesPostsOneVersion(t *testing.T) {
	t.Parallel()
	r := startCarelessRun(t, false)
	all := repeatTransfers(r.Services)
	r.Scripts, _ = scriptsOf(all)
	larger, theirChanges := repeatLargerTransactions(r.Services)
	all = append(all, larger...)
	originals, repeats := scriptsOf(all)
	r.commitAndLoseEast(originals)

	r.sendAll("west", repeats, func(*careless.Script) {})
	rebuilt := r.awaitRebuilt()
	var refused int
	for _, c := range all {
		if !rebuilt[c.repeat.Gid] {
			continue
		}
		out, err := r.commitAsOperator(c.repeat.Gid)
		t.Logf("%s, %s: %.60q %v", c.repeat.Gid, c.repeat.Mistakes, out, err)
		switch {
		case err == nil:
			if !strings.Contains(out, "The commit posts this version: branch") {
				t.Errorf("the command does not say what it posts: %s", out)
			}
		case c.isIdentical:
			t.Errorf("an identical repeat cannot be resolved: %v: %v", c.repeat, err)
		case !strings.Contains(fmt.Sprint(out, err), "wait for the failed region"):
			t.Errorf("the refusal does not say what to wait for: %s %v", out, err)
		default:
			refused++
		}
	}
	if refused == 0 {
		t.Error("every altered repeat was committed")
	}
	r.returnEast()

	var changes map[string]int64
	r.await("every transaction has ended", func() (problem string) {
		changes, _, problem = r.outcomes()
		return problem
	})
	for account, change := range theirChanges {
		changes[account] += change
	}
	r.awaitLevel(changes)
}

// Under --survive region the arbiter has every commit, so the original is posted and the repeat's holds are released.
func TestRepeatedTriesChangeNothingUnderSurviveRegion(t *testing.T) {
	t.Parallel()
	r := startCarelessRun(t, true)
	originals, repeats := scriptsOf(repeatTransfers(r.Services))
	r.Scripts = originals
	r.sendAll("east", originals, func(s *careless.Script) {
		if !s.IsAcknowledged {
			t.Errorf("%v: %s", s, s.Answers)
		}
	})
	r.loseEast()

	r.sendAll("west", repeats, func(s *careless.Script) {
		if out, err := r.commitAsOperator(s.Gid); err != nil {
			t.Errorf("the commit of %s is not known: %s %v", s.Gid, out, err)
		}
	})
	r.returnEast()
	if commits := r.awaitOutcomes(); commits != len(originals) {
		t.Errorf("%d of %d acknowledged transfers are committed", commits, len(originals))
	}
}
