package sidecar

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/participants/participanttest"
	"github.com/lockstep-tx/lockstep/region/plans"
)

const annsPayload = `{"member":"ann"}`

func redeeming(n int) string { return fmt.Sprintf(`{"member":"ann","n":%d}`, n) }

func taking(n int) string {
	return fmt.Sprintf(`200 {"try":{"points":-%d,"held":%[1]d},"confirm":{"held":-%[1]d}}`, n)
}

func TestItPassesTheConformanceCheck(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		server := httptest.NewServer(newSite(t, create).handler)
		defer server.Close()
		report, err := participanttest.Check(t.Context(), participanttest.Target{
			Try: server.URL + "/redeem/try", Confirm: server.URL + "/redeem/confirm", Cancel: server.URL + "/redeem/cancel",
			Payload: []byte(redeeming(1)), Refused: []byte(redeeming(500)), StateURL: server.URL + "/balances", RegionURL: server.URL, Timeout: time.Minute,
		})
		must(t, err)
		var text strings.Builder
		report.Write(&text)
		if report.Count(participanttest.Pass) != len(report.Findings) || !strings.Contains(text.String(), "whole balance") {
			t.Error(text.String())
		}
	})
}

func TestAReplicaPostsThePlanAndItsHistoryOnce(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		home, replica := newSite(t, create), newSite(t, create)
		paid, cancelled := home.planned("", "redeem", redeeming(70)), home.planned("", "redeem", redeeming(30))
		home.call("paid", "redeem", "try", paid, 200, "")
		home.call("late", "redeem", "try", paid, 409, "below_min: points would be -40")
		home.call("unlucky", "redeem", "try", redeeming(13), 409, "unlucky")
		home.call("cancelled", "redeem", "try", cancelled, 200, "")
		home.annHas(`"held":100,"points":0`)
		home.call("cancelled", "redeem", "cancel", cancelled, 200, "")
		for range 2 {
			home.call("paid", "redeem", "confirm", paid, 200, "")
			replica.call("paid", "redeem", "apply", paid, 200, "")
		}
		for _, s := range []*site{home, replica} {
			s.annHas(`{"from; --":70,"group":0,"held":0,"points":30,"seat":""}`)
			var rows, points int
			var gid, account, text string
			must(t, s.db.QueryRowContext(t.Context(), "SELECT count(*), min(points), min(gid), min(account), min("+s.layout().quote("it's")+") FROM "+s.layout().quote("table")).Scan(&rows, &points, &gid, &account, &text))
			if got := fmt.Sprint(rows, points, " "+gid+" "+account+" "+text); got != "1 -70 paid ann redeemed" {
				t.Errorf("the history is %s", got)
			}
		}
	})
}

func TestASeatIsBookedReturnedAndBookedAgainInAnyOrder(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		home, replica := newSite(t, create), newSite(t, create)
		change := func(from, to string) string { return fmt.Sprintf(`{"member":"ann","from":%q,"to":%q}`, from, to) }
		steps := []string{change("", "bob"), change("bob", ""), change("", "eve 'o'")}
		for i, step := range steps {
			home.call(fmt.Sprint("step", i), "seat", "try", step, 200, "")
			home.call(fmt.Sprint("meanwhile", i), "seat", "try", step, 409, "locked")
			home.call(fmt.Sprint("step", i), "seat", "confirm", step, 200, "")
			home.call(fmt.Sprint("after", i), "seat", "try", step, 409, "other_value")
		}
		for _, i := range []int{2, 0} {
			replica.call(fmt.Sprint("step", i), "seat", "apply", steps[i], 200, "")
		}
		replica.annHas(`"unsettled":["seat"]`)
		found, err := replica.invariants(t.Context(), nil)
		if err != nil || !strings.Contains(found.Violations["ann"], "seat was replaced twice") {
			t.Errorf("%v, %v", found, err)
		}
		replica.call("step1", "seat", "apply", steps[1], 200, "")
		for _, s := range []*site{home, replica} {
			s.annHas(`"seat":"eve 'o'"}}`)
		}
	})
}

func TestADeadOrRedeployedApplicationChangesNoPlan(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		s := newSite(t, create)
		s.call("early", "app", "try", annsPayload, 503, "it is starting")
		s.call("early", "app", "cancel", annsPayload, 200, "")

		s.deploy(taking(10))
		executed, registered := s.planned("", "app", annsPayload), s.planned("registered", "app", annsPayload)
		s.call("unplanned", "app", "try", annsPayload, 200, "")
		s.deploy(taking(50))
		if again := s.planned("registered", "app", annsPayload); again != registered {
			t.Errorf("the repeated registration has %s, want %s", again, registered)
		}
		s.want(callRoute("registered", "app", "try"), annsPayload, 200, "")
		s.annHas(`"held":20,"points":80`)

		s.deploy("503 down")
		s.call("executed", "app", "try", executed, 200, "")
		for gid, payload := range map[string]string{"executed": executed, "registered": registered, "unplanned": annsPayload} {
			s.call(gid, "app", "confirm", payload, 200, "")
		}
		s.annHas(`"held":0,"points":70`)
		s.want("GET /metrics", "", 200, `lockstep_sidecar_plans_total{branch="app",outcome="unavailable"} 1`)

		must(t, s.promises.expire(t.Context(), time.Now().Add(2*promiseLifetime)))
		var left int
		if must(t, s.db.QueryRowContext(t.Context(), "SELECT count(*) FROM lockstep_plan").Scan(&left)); left != 0 {
			t.Errorf("%d plans have not expired", left)
		}
	})
}

// The account has moved since the registration, so its new home has planned the client's try anew.
func TestTheTransactionsPlanIsPostedAndTheHoldsPlanIsCancelled(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	s.deploy(taking(10))
	recorded := s.planned("", "app", annsPayload)
	s.deploy(taking(30))
	for gid, op := range map[string]string{"committed": "confirm", "aborted": "cancel"} {
		s.call(gid, "app", "try", annsPayload, 200, "")
		s.call(gid, "app", op, recorded, 200, "")
	}
	s.annHas(`"held":0,"points":90`)
}

func TestAConfirmWithAnotherPlanKeepsTheBounds(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	s.deploy(taking(101))
	tooMuch := s.planned("", "app", annsPayload)
	s.deploy(`200 {"refuse":"closed on Sundays"}`)
	refused := s.planned("", "app", annsPayload)
	s.deploy(taking(1))
	s.call("g", "app", "try", annsPayload, 200, "")
	for _, op := range []string{"confirm", "apply"} { // After a failover, a home gets its confirms as applies.
		s.call("g", "app", op, tooMuch, 400, "below_min")
		s.call("g", "app", op, refused, 400, "closed on Sundays")
	}
	s.annHas(`"held":1,"points":99`)
}

func TestAConfirmWithAnotherPlanKeepsTheAtRiskCap(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	s.demote()
	s.epoch = 302
	must(t, s.participant.Barrier().AdoptForced(t.Context(), barrier.Policy{Risk: barrier.RiskLimit, Cap: 10}, barrier.SlotEpoch{Slot: barrier.SlotOf("ann"), Epoch: s.epoch}))
	s.call("g", "redeem", "try", redeeming(1), 200, "")
	s.call("g", "redeem", "apply", s.planned("", "redeem", redeeming(11)), 400, "account_at_risk")
	s.call("g", "redeem", "apply", s.planned("", "redeem", redeeming(10)), 200, "")
	s.call("next", "redeem", "try", redeeming(1), 409, "has used 10 of its cap")
}

func TestARegistrationAfterItsTryMustHaveItsPayload(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	s.want(callRoute("g", "redeem", "try"), redeeming(1), 200, "")
	if answer := s.ask("g", "redeem", redeeming(60)); !answer.Invalid || !strings.Contains(answer.Error, "already tried with another payload") {
		t.Errorf("another payload got %+v", answer)
	}
	s.want(callRoute("h", "redeem", "try"), redeeming(60), 200, "")
	s.call("h", "redeem", "confirm", s.planned("h", "redeem", redeeming(60)), 200, "")
	s.annHas(`"held":1,"points":39`)
}

// The transaction was lost, and no coordinator has recalled its plans.
func TestAHomeFailsARepeatWithAnotherPlan(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		s := newSite(t, create)
		s.deploy(taking(10))
		original := s.planned("", "app", annsPayload)
		s.call("g", "app", "try", original, 200, "")
		s.call("g", "app", "confirm", original, 200, "")
		s.call("promoted", "app", "apply", original, 200, "")
		s.deploy(taking(12))
		repeat := s.planned("", "app", annsPayload)
		s.call("promoted", "app", "try", repeat, 400, plans.Conflict)
		for _, op := range []string{"try", "confirm", "hold"} {
			s.call("g", "app", op, repeat, 400, plans.Conflict)
			s.call("g", "app", op, original, 200, "")
		}
		if answer := s.ask("g", "app", annsPayload); answer.Invalid || !strings.Contains(answer.Error, plans.Conflict) {
			t.Errorf("the registration gets %+v", answer)
		}
		s.mendPlan("g", repeat, 409)
		s.annHas(`"held":0,"points":80`)
	})
}

// The failed region has posted its own plan, and returns as a replica.
func TestARepairGivesAReplicaThePlanOfTheRecord(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		home, returned := newSite(t, create), newSite(t, create)
		returned.call("g", "redeem", "apply", returned.planned("", "redeem", redeeming(10)), 200, "")
		returned.demote()
		recorded, later := home.planned("", "redeem", redeeming(12)), home.planned("", "redeem", redeeming(1))
		for _, s := range []*site{home, returned} {
			s.call("g", "redeem", "apply", recorded, 200, "")
			s.call("later", "redeem", "apply", later, 200, "")
		}
		for range 2 {
			returned.mendPlan("g", recorded, 200)
			returned.want("GET /lockstep/check", "", 200, home.want("GET /lockstep/check", "", 200, "ann"))
		}
		returned.want("GET /balances", "", 200, ":87")
	})
}

// A coordinator compares the two byte by byte.
func TestARecalledPlanEqualsTheOneThatWasMade(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		s := newSite(t, create)
		recall := func(gid, want string) {
			t.Helper()
			s.want("POST "+plans.Path, fmt.Sprintf(`[{"gid":%q,"branch":"1","recall":true}]`, gid), 200, want)
		}
		for name, payload := range map[string]string{"redeem": redeeming(5), "seat": `{"member":"ann","from":"","to":"<Zoë>"}`} {
			made, planned := `[{"plan":`+string(s.ask("", name, payload).Plan)+"}]", s.planned("", name, payload)
			recall(name, "[{}]")
			for _, op := range []string{"try", "confirm"} {
				s.call(name, name, op, planned, 200, "")
				recall(name, made)
			}
		}
		s.call("close", closeBranch, "try", annsPayload, 409, "account_not_empty")
		recall("close", "[{}]")
		s.call("cancelled", "redeem", "try", redeeming(1), 200, "")
		s.call("cancelled", "redeem", "cancel", redeeming(1), 200, "")
		recall("cancelled", "[{}]")
	})
}

func TestAClientsTryMustMatchItsRegistration(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		s := newSite(t, create)
		s.deploy(taking(10))
		s.planned("g", "app", `{"member":"ann","n":10}`)
		s.deploy("503 down")
		s.want(callRoute("g", "app", "try"), `{"member":"ann","n":1}`, 400, "registered with another payload")
		s.want(callRoute("g", "app", "try"), `{"n": 10, "member": "ann"}`, 200, "")
		s.annHas(`"held":10,"points":90`)
		if answer := s.ask("refused", "redeem", redeeming(13)); !answer.Invalid || !strings.Contains(answer.Error, "unlucky") {
			t.Errorf("the registration of a refused branch gets %+v", answer)
		}
	})
}

func TestAClientCannotSupplyItsOwnPlan(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	const forged = `{"account":"ann","confirm":{"points":1000}}`
	for _, payload := range []string{`{"lockstep_plan":%s,"member":"ann","n":1}`, `{"member":"ann","n":1,"lockstep_plan":%s}`, `{"member":"ann","n":1,"LOCK\u017fTEP_plan":%s}`} {
		s.want(callRoute("g", "redeem", "try"), fmt.Sprintf(payload, forged), 400, "reserved")
	}
}

func TestAnInvalidPlanNamesItsField(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	for plan, want := range map[string]string{
		`{"confirm":{"points":-5}}`:                       "confirm.points: it adds -5, but the try has not reserved that",
		`{"try":{"points":5}}`:                            "try.points: it adds 5, which the confirm does not take back",
		`{"try":{"pionts":-5}}`:                           "try.pionts: the file lists no such integer column",
		`{"try":{"points":-1.5}}`:                         "try.points: -1.5 must be an integer",
		`{"try":{"points":"5"}}`:                          `try.points: "5" must be an integer`,
		`{"try":{"points":-9007199254740993}}`:            "try.points: -9007199254740993 is beyond the limit",
		`{"try":{"points":-1e999999999}}`:                 "try.points",
		`{"cancel":{}}`:                                   `unknown field "cancel"`,
		`{"account":"bob"}`:                               `account: it is "bob"`,
		`{"amount":-1}`:                                   "amount: it must not be negative",
		`{"replace":{"seat":{"to":"x"}}}`:                 "replace.seat: from and to are required",
		`{"replace":{"held":{"from":"","to":""}}}`:        "replace.held: the file lists no such replaceable column",
		`{"require":{"seat":"a\u0000"}}`:                  "require.seat: it must be UTF-8",
		`{"append":{"table":{"points":1}}}`:               "append.table.it's: a value of type text is required",
		`{"append":{"other":{}}}`:                         "append.other: the file lists no such table",
		`[]`:                                              "one JSON object",
		`{"refuse":"` + strings.Repeat("x", 40000) + `"}`: "exceeds 32768 bytes",
	} {
		s.deploy("200 " + plan)
		if answer := s.ask("", "app", annsPayload); !answer.Invalid || !strings.Contains(answer.Error, want) {
			t.Errorf("%.80s: %+v, want %q", plan, answer, want)
		}
	}
	s.deploy(`400 {"error":"n is missing"}`)
	for name, payloads := range map[string]map[string]string{
		"app":    {annsPayload: "n is missing", `{"member":7}`: "the field member must be a string", `"ann"`: "one JSON object"},
		"redeem": {annsPayload: "no such key: n", redeeming(-1): "try.points: it adds 1"},
		"other":  {annsPayload: `no branch "other"`},
	} {
		for payload, want := range payloads {
			if answer := s.ask("", name, payload); !answer.Invalid || !strings.Contains(answer.Error, want) {
				t.Errorf("%s %s: %+v, want %q", name, payload, answer, want)
			}
		}
	}
	s.deploy(`200 {"try":{"points":-5.0,"held":5e0},"confirm":{"held":-5},"refuse":null}`)
	if plan := string(s.ask("", "app", annsPayload).Plan); !strings.HasPrefix(plan, `{"account":"ann","amount":5,"debit":true,"try":{"held":5,"points":-5}`) {
		t.Errorf("the plan is %s", plan)
	}
}

func TestAReplicaWaitsForAColumnThatItsFileLacks(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	const payload = `{"lockstep_plan":{"account":"ann","confirm":{"new":5,"points":1}},"member":"ann"}`
	s.call("tried", "app", "try", payload, 409, "confirm.new")
	s.call("applied", "app", "apply", payload, 500, "deploy the same file in every region")
	s.annHas(`"points":100`)
}

func TestAnAccountIsOpenedOnceAndClosedWhenEmpty(t *testing.T) {
	s := newSite(t, testdb.SQLite)
	s.want("POST /accounts", `{"id":"ann","row":{"points":100}}`, 204, "")
	s.want("POST /accounts", `{"id":"ann","row":{"points":1}}`, 409, "")
	s.want("POST /accounts", `{"id":"bob","row":{"points":-1}}`, 400, "row.points is -1")
	s.want("POST /accounts", `{"id":"bob","row":{"seat":1}}`, 400, "row.seat")
	s.want("GET /accounts/bob", "", 404, "not open")
	s.want("POST /accounts/ann/close", "", 501, "--coordinator")
	s.want("POST /lockstep/read", `["ann","bob"]`, 200, `{"ann":{"columns":{"points":100}},"bob":null}`)

	s.call("full", closeBranch, "try", annsPayload, 409, "account_not_empty: points is 100")
	for name, payload := range map[string]string{"redeem": redeeming(100), "seat": `{"member":"ann","from":"","to":"Ann Smith"}`} {
		s.call(name, name, "try", payload, 200, "")
		s.call(name, name, "confirm", payload, 200, "")
	}
	s.call("empty", closeBranch, "try", annsPayload, 200, "")
	s.call("empty", closeBranch, "confirm", annsPayload, 200, "")
	s.annHas(`"seat":""`)
	s.want("POST "+plans.Path, `[{"gid":"seat","branch":"1","recall":true}]`, 200, "its plan has been compacted")
	s.call("closed", "redeem", "try", redeeming(0), 409, "account_closed")
}

const existingFile = `
table: members
id: id
account_field: member
columns: {points: {min: 0}, name: {type: text}}
branches:
  award: {confirm: {points: payload.n}}
`

func TestAnExistingTableIsAdopted(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		s, err := openSite(t, create, existingFile,
			"CREATE TABLE members (id bigint PRIMARY KEY, points integer, name varchar(20), note varchar(20) DEFAULT 'none')",
			"INSERT INTO members (id, points, name) VALUES (7, 50, 'Ann'), (10, NULL, NULL)")
		must(t, err)
		s.want("POST /adoption", "", 200, `"adopted":2`)
		s.want("GET /accounts/7", "", 200, `{"name":"Ann","points":50}`)
		s.want("GET /accounts/10", "", 200, `{"name":"","points":0}`)
		s.want("GET /accounts/07", "", 400, "leading zeros")
		s.want("POST /accounts", `{"id":"8","row":{"name":"Bob"}}`, 204, "")
		s.want(callRoute("g", "award", "try"), `{"member":"8","n":5}`, 200, "")
		if s.layout().dialect.Dialect != barrier.SQLite {
			s.want(callRoute("large", "award", "try"), `{"member":"8","n":3000000000}`, 409, "column_full")
		}
	})
}

func TestATableThatCouldFailAConfirmIsRefused(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		for columns, want := range map[string]string{"points numeric(10, 2), name text": `column "points" of "members" has the type`, "points bigint": "run your migration"} {
			if _, err := openSite(t, create, existingFile, "CREATE TABLE members (id varchar(20) PRIMARY KEY, "+columns+")"); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", columns, err, want)
			}
		}
	})
}
