package check

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/tap"
)

const committedPhase, abortedPhase = 5, 6

// captureEvidence has a committed capture from ann to bob, and a committed transfer from cy to di.
func captureEvidence() *Evidence {
	capture := &history.Request{Name: "capture", Branches: []history.Branch{
		{ID: "take", Name: "take", Participant: "cards", Account: "ann", Payload: "{1}", IDs: []string{"ann", "20001"}},
		{ID: "settle", Name: "settle", Participant: "cards", Account: "bob", Payload: "{2}", IDs: []string{"bob"}},
	}}
	e := &Evidence{Foreign: true, Members: []Participant{{Name: "cards"}}, Application: Application{Requests: []string{"capture"}},
		Ops:     []history.Op{{Kind: history.Execute, Gid: "g1", Request: capture}, {Kind: history.Execute, Gid: "g2", From: "cy", To: "di"}},
		Decided: []Decided{{Gid: "g1", Phase: committedPhase, Finished: true}, {Gid: "g2", Phase: committedPhase, Finished: true}}}
	for _, call := range []string{"g1/take", "g1/settle", "g1/added-by-the-coordinator", "g2/pay", "g2/receive"} {
		gid, branch, _ := strings.Cut(call, "/")
		e.Calls = append(e.Calls, tap.Call{Region: "east", Gid: gid, Branch: branch, Op: "confirm", Status: 200})
	}
	return e
}

func TestRequestsAndInvariantsAreJudgedFromStoredEvidence(t *testing.T) {
	row := func(after string, cells ...string) func(*Evidence) {
		return func(e *Evidence) {
			rows := Rows{Columns: []string{"a", "b"}, First: [][]string{cells}, Count: 1}
			e.Application.Readings = []Reading{{Participant: "cards", Invariant: "sums", Region: "west", Rows: rows, After: after}}
		}
	}
	held := func(account, postings string) func(*Evidence) {
		return func(e *Evidence) {
			states := States{account: {Fields: map[string]string{"held": "5"}, Postings: postings}}
			e.Members[0] = Participant{Name: "cards", Held: "held", Balances: map[string]int64{"cy": 0}, Extras: []string{"authorize"}, Regions: Comparison{states, states}}
		}
	}
	for name, tc := range map[string]struct {
		change  func(*Evidence)
		id      string
		verdict Verdict
		text    string
	}{
		"no row":            {func(e *Evidence) { e.Application.Readings = []Reading{{}} }, InvariantsID, Passed, ""},
		"cannot run":        {func(e *Evidence) { e.Application.Readings = []Reading{{}, {Error: "no such table"}} }, InvariantsID, Failed, "no such table"},
		"rehearsed":         {row("g1", "7"), InvariantsID, Failed, `request capture, branch take or settle (g1 committed with {1} and {2}): invariant "sums" of cards returns a=7 in west`},
		"rehearsed account": {row("g1", "bob"), InvariantsID, Failed, "request capture, branch settle (g1"},
		"gid and branch":    {row("", "g1", "take"), InvariantsID, Failed, "request capture, branch take (g1"},
		"added branch":      {row("", "g1", "added-by-the-coordinator"), InvariantsID, Failed, "request capture, branch take or settle (g1"},
		"transfer":          {row("", "g2", "di"), InvariantsID, Failed, "the suite's transfer, branch receive (g2 committed)"},
		"ids":               {row("", "20001", "cy"), InvariantsID, Failed, "used by request capture, branch take; the suite's transfer, branch pay:"},
		"no id":             {row("", "7", ""), InvariantsID, Failed, "no request is known"},
		"committed":         {func(*Evidence) {}, RequestsID, Passed, "capture committed 1 of 1 times"},
		"only rehearsed":    {func(e *Evidence) { e.Ops[0].Request.Rehearsal = true }, RequestsID, Inconclusive, "capture committed 0 of 0 times"},
		"refused": {func(e *Evidence) {
			e.Decided[0].Phase, e.Calls[0].Op, e.Calls[0].Status = abortedPhase, "try", 409
		}, RequestsID, Inconclusive, "0 of 1 times (the last: branch take: east answered 409"},
		"stuck": {func(e *Evidence) {
			e.Decided[0].Finished, e.Calls[1].Status = false, 500
		}, RequestsID, Failed, "request capture did not end as g1: branch settle: east answered 500"},
		"confirmed":          {func(*Evidence) {}, "I3", Passed, ""},
		"unconfirmed":        {func(e *Evidence) { e.Calls = e.Calls[1:] }, "I3", Failed, "a confirm of its take"},
		"authorization":      {held("ann", "5/0"), "I7", Passed, ""},
		"open try":           {held("ann", "5/9"), "I7", Failed, "account ann has a hold"},
		"extra moving funds": {held("cy", "5/0"), "I7", Failed, "an extra branch (authorize) moves funds, and must be listed under requests"},
	} {
		e, dir := captureEvidence(), t.TempDir()
		tc.change(e)
		if err := e.Save(dir); err != nil {
			t.Fatal(err)
		}
		e, err := Load(dir)
		if err != nil {
			t.Fatal(err)
		}
		if r := find(t, All(e, nil), tc.id); r.Verdict() != tc.verdict || !strings.Contains(fmt.Sprint(r), tc.text) {
			t.Errorf("%s: got %+v, want %s with %q", name, r, tc.verdict, tc.text)
		}
	}
}
