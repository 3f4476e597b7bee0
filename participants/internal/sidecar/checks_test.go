package sidecar

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

const conservingFile = `
version: 1.10
table: members
id: id
account_field: member
columns: {points: {min: 0}, held: {min: 0}}
conserved:
  points: {columns: [points, held], issued_by: [grant]}
branches:
  app: {}
  send:
    payload: [n]
    try: {points: -payload.n, held: payload.n}
    confirm: {held: -payload.n}
  grant:
    confirm: {points: payload.n}
`

// newRegisteredSite has ann and bob with 100 points each, in a database that a coordinator has registered as replicated.
func newRegisteredSite(t *testing.T, create testdb.Create, text string) *site {
	s, err := openSite(t, create, text)
	must(t, err)
	for _, id := range []string{"ann", "bob"} {
		s.want("POST /accounts", `{"id":"`+id+`","row":{"points":100}}`, 204, "")
	}
	s.want("POST /lockstep/store", `{"do":"bind","identity":{"id":"db","generation":1,"region":"east"}}`, 200, "")
	return s
}

func sending(member string, n int) string { return fmt.Sprintf(`{"member":%q,"n":%d}`, member, n) }

func (s *site) confirmable(gid, name, planned, routedBy string) (report protocol.HoldReport) {
	s.t.Helper()
	query, err := json.Marshal(protocol.CommitQuery{Gid: gid, Branches: []protocol.QueriedBranch{{ID: "1", Path: "/" + name + "/confirm", Payload: []byte(planned), Slot: barrier.SlotOf(routedBy)}}})
	must(s.t, err)
	var answer protocol.CommitAnswer
	must(s.t, json.Unmarshal([]byte(s.want("POST "+protocol.Confirmable, string(query), 200, "")), &answer))
	return answer.Branches[0]
}

func TestAHoldIsComparedWithItsStoredBranch(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		s := newRegisteredSite(t, create, conservingFile)
		registered := s.planned("g", "send", sending("ann", 30))
		want := func(report protocol.HoldReport, verdict protocol.Verdict, text string) {
			t.Helper()
			if report.Verdict != verdict || !strings.Contains(report.Detail+report.Changes, text) {
				t.Errorf("%+v, want %s with %q", report, verdict, text)
			}
		}
		want(s.confirmable("g", "send", registered, "ann"), protocol.HoldMissing, "has no hold")
		s.want(callRoute("g", "send", "try"), sending("ann", 30), 200, "")
		want(s.confirmable("g", "send", registered, "ann"), protocol.HoldMatches, `[{"name":"points","amount":-30}]`)
		want(s.confirmable("g", "send", registered, "bob"), protocol.HoldMissing, "routed by another")
		want(s.confirmable("g", "sned", registered, "ann"), protocol.HoldMissing, "no branch is served")
		other := s.planned("", "send", sending("ann", 25))
		want(s.confirmable("g", "send", other, "ann"), protocol.HoldMissing, "tried with another payload")
		s.call("g", "send", "try", other, 400, "tried with another payload")
		s.call("g", "send", "confirm", registered, 200, "")
		want(s.confirmable("g", "send", registered, "ann"), protocol.HoldPosted, "")
		s.demote()
		want(s.confirmable("g", "send", registered, "ann"), protocol.HoldUnknown, "is not here")
	})
}

func TestATryReportsItsChangesAlsoWhenItIsRepeated(t *testing.T) {
	s := newRegisteredSite(t, testdb.SQLite, conservingFile)
	for range 2 {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/grant/try?gid={ann}g&branch_id=1&trans_type=tcc&op=try", strings.NewReader(s.planned("", "grant", sending("ann", 5))))
		r.Header.Set(barrier.HeaderSlot, fmt.Sprint(barrier.SlotOf("ann")))
		r.Header.Set(barrier.HeaderEpoch, "1")
		if s.handler.ServeHTTP(w, r); w.Header().Get(protocol.ChangesHeader) != `[{"name":"points","amount":5,"exempt":true}]` {
			t.Errorf("%d %s %v", w.Code, w.Body, w.Header())
		}
	}
}

func TestAReplicatedDatabaseTakesOnlyWhatWillBeReplicated(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		s := newRegisteredSite(t, create, conservingFile)
		marked := []string{fmt.Sprint("Lockstep-Slot: ", barrier.SlotOf("ann")), "Lockstep-Epoch: 1", protocol.UnregisteredHeader + ": true"}
		s.want(callRoute("{ann}1", "send", "try"), sending("ann", 30), 400, "would not be replicated", marked...)
		s.want(callRoute("{ann}1", "send", "cancel"), sending("ann", 30), 200, "", marked...)
		s.want(callRoute("{ann}2", "send", "try"), sending("ann", 30), 409, "is not registered")
		registered := s.planned("{ann}2", "send", sending("ann", 30))
		s.want(strings.Replace(callRoute("{ann}2", "send", "try"), "tcc", "workflow", 1), sending("ann", 30), 400, "would not be replicated")
		s.want(callRoute("{ann}2", "send", "try"), sending("ann", 30), 200, "")
		s.want(callRoute("{ann}2", "send", "confirm"), registered, 400, "would not be replicated", marked...)
		s.annHas(`"held":30,"points":70`)
		s.demote()
		marked[1] = "Lockstep-Epoch: 201"
		s.want(callRoute("{ann}3", "send", "cancel"), sending("ann", 30), 200, "", marked...)
	})
}

func TestAHoldForAnotherAccountEndsWithItsBranch(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		s := newRegisteredSite(t, create, conservingFile+"allow_unregistered_tries: true\n")
		s.want("POST /lockstep/store", `{"do":"check"}`, 200, "", "Lockstep-Store: db 1")
		s.call("first", "send", "cancel", sending("ann", 1), 200, "") // A coordinator vouches for the database.
		for _, op := range []string{"cancel", "apply"} {
			s.want(callRoute(op, "send", "try"), sending("bob", 40), 200, "")
			s.call(op, "send", op, s.planned("", "send", sending("ann", 30)), 200, "")
			s.want("GET /accounts/bob", "", 200, `"held":0,"points":100`)
		}
		s.annHas(`"held":0,"points":70`)
		s.want(strings.Replace(callRoute("apply", "send", "try"), "branch_id=1", "branch_id=2", 1), sending("bob", 1), 400, "already committed without branch 2")
	})
}

func TestANullOrAnUnknownFieldMakesNoPlan(t *testing.T) {
	s := newRegisteredSite(t, testdb.SQLite, conservingFile)
	lenient := newRegisteredSite(t, testdb.SQLite, conservingFile+"allow_null_fields: true\n")
	for plan, key := range map[string]string{`{"try":{"points":null}}`: "try.points", `{"confirm":{"points":null}}`: "confirm.points", `{"try":null}`: "try", `{"amount":null}`: "amount"} {
		s.deploy("200 " + plan)
		lenient.deploy("200 " + plan)
		if answer := s.ask("", "app", annsPayload); !answer.Invalid || !strings.Contains(answer.Error, key+": it is null") {
			t.Errorf("%s: %+v", plan, answer)
		}
		if answer := lenient.ask("", "app", annsPayload); answer.Invalid != strings.Contains(key, ".") {
			t.Errorf("%s with allow_null_fields: %+v", plan, answer)
		}
	}
	if answer := s.ask("", "send", `{"member":"ann","n":1,"amout":1}`); !answer.Invalid || !strings.Contains(answer.Error, `unknown field "amout"`) {
		t.Errorf("%+v", answer)
	}
}

func TestAPlanCarriesItsVersions(t *testing.T) {
	s := newRegisteredSite(t, testdb.SQLite, conservingFile)
	s.deploy(`200 {"version":"7","confirm":{"points":1}}`)
	first := s.planned("g", "app", annsPayload)
	if version := plans.VersionOf([]byte(first)); version["file"] != "1.10" || version["application"] != "7" {
		t.Errorf("the payload is %s", first)
	}
	s.call("g", "app", "try", first, 200, "")
	s.call("g", "app", "confirm", first, 200, "")
	s.deploy(`200 {"version":"8","confirm":{"points":1}}`)
	s.call("g", "app", "try", s.planned("", "app", annsPayload), 200, "") // A version alone makes no other plan.
}

func TestAWrongDeclarationNamesItsKey(t *testing.T) {
	for _, c := range [][3]string{
		{"[points, held]", "[points, hold]", "conserved.points.columns.hold: the file lists no such integer column"},
		{"[points, held]", "[points, points]", `"points" is named twice`},
		{"[points, held]", "[]", "list at least one"},
		{"[grant]", "[mint]", `conserved.points: the file lists no branch "mint"`},
		{"[grant]", "", "conserved.points.issued_by has no value"},
		{"issued_by", "issue", "field issue not found"},
		{"1.10", strings.Repeat("9", 65), "version: it must be text of at most 64 bytes"},
	} {
		if _, err := parse([]byte(strings.Replace(conservingFile, c[0], c[1], 1))); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("with %q: %v, want %q", c[1], err, c[2])
		}
	}
}
