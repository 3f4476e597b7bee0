package replicated_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/history"
)

// owned is the next version of credits.
type owned struct {
	credits
	Owner replicated.Setting[string]
}

type ownerRequest struct {
	User  string
	Owner replicated.Setting[string]
}

// upgrade restarts a site with the state type owned, and with branches that set the owner and close the account.
func (s *site) upgrade() *replicated.Accounts[owned] {
	must(s.t, s.dialect.Migrate(s.t.Context(), s.db, "ALTER TABLE credits ADD COLUMN owner varchar(64) NOT NULL DEFAULT ''", "ALTER TABLE credits ADD COLUMN version bigint NOT NULL DEFAULT 0"))
	old := s.table()
	write := func(rest func(context.Context, *sql.Tx, string, credits) error) func(context.Context, *sql.Tx, string, owned) error {
		return func(ctx context.Context, tx *sql.Tx, id string, o owned) error {
			first := rest(ctx, tx, id, o.credits)
			_, err := tx.ExecContext(ctx, s.dialect.Q("UPDATE credits SET owner = ?, version = ? WHERE id = ?"), o.Owner.Value, o.Owner.Version, id)
			return errors.Join(first, err)
		}
	}
	s.p = branch.New(s.p.Barrier(), branch.Options{Timeout: time.Minute})
	s.t.Cleanup(s.p.Close)
	accounts, err := replicated.New(s.t.Context(), s.p, replicated.Table[owned]{
		Name: old.Name, ListQuery: old.ListQuery, Insert: write(old.Insert), Update: write(old.Update), StrictPayloads: true,
		Erase: func(o *owned) { o.Owner = replicated.Setting[string]{} },
		Read: func(ctx context.Context, tx *sql.Tx, id string) (o owned, err error) {
			err = tx.QueryRowContext(ctx, s.dialect.Q("SELECT free, held, spent, tier, owner, version FROM credits WHERE id = ?"), id).
				Scan(&o.Free, &o.Held, &o.Spent, &o.Tier, &o.Owner.Value, &o.Owner.Version)
			return o, err
		},
	})
	must(s.t, err)
	lift := func(f func(*credits, request)) func(*owned, request) {
		return func(o *owned, r request) { f(&o.credits, r) }
	}
	replicated.Handle(accounts, "spend", replicated.Branch[owned, request]{Effect: spend.Effect, Try: lift(spend.Try), Confirm: lift(spend.Confirm), Cancel: lift(spend.Cancel),
		Check: func(o owned, r request) error { return spend.Check(o.credits, r) }})
	effect := func(r ownerRequest) branch.Held { return branch.Held{Account: r.User} }
	replicated.Handle(accounts, "owner", replicated.Branch[owned, ownerRequest]{Effect: effect, Confirm: func(o *owned, r ownerRequest) { o.Owner.Set(r.Owner) }})
	replicated.Handle(accounts, "close", replicated.Branch[owned, ownerRequest]{Effect: effect, Confirm: func(*owned, ownerRequest) {}, Closes: true})
	s.handler = s.p.Handler()
	return accounts
}

// send calls a branch for ann. members are added to the payload.
func (s *site) send(name, gid, members string, ops ...string) (err error) {
	for _, op := range ops {
		err = errors.Join(err, s.p.Call(s.t.Context(), "/"+name+"/"+op, s.identity(gid, op), fmt.Appendf(nil, `{"User":%q%s}`, ann, members)))
	}
	return err
}

func (s *site) deliverTo(other *site) string {
	return other.ok("POST", "/lockstep/definitions", s.ok("GET", "/lockstep/definitions?for=west", ""))
}

func withOwner(name string) owned {
	return owned{credits{Free: 1000}, replicated.Setting[string]{Value: name}}
}

func wantOwner(t *testing.T, accounts *replicated.Accounts[owned], want string) {
	t.Helper()
	if got, _, err := accounts.Read(t.Context(), ann); err != nil || got.Owner.Value != want {
		t.Fatalf("ann is %+v, %v; want the owner %q", got, err, want)
	}
}

func TestANewFieldWaitsForARegionThatDoesNotKnowIt(t *testing.T) {
	t.Parallel()
	east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
	accounts := east.upgrade()
	must(t, errors.Join(accounts.Open(t.Context(), ann, withOwner("first")), accounts.Open(t.Context(), "plain", withOwner(""))))
	if answer := east.deliverTo(west); !strings.Contains(answer, "does not know") || west.count("credits") != 1 {
		t.Fatalf("only the account without a value in the new field may open: %s", answer)
	}
	if err := catchUp(east, west).Prepare(t.Context(), []int{annSlot}); !errors.Is(err, history.ErrRefused) || !strings.Contains(err.Error(), `"Owner"`) {
		t.Fatalf("a handover gives %v", err)
	}
	wantError(t, east.send("spend", "next", `,"Amount":1,"Points":5`, "try"), 425, `"Points"`)
	release := east.release(200)
	west.fails(slotPath("adopt", 202), release, "does not know")
	upgraded := west.upgrade()
	west.adopt(202, "", release)
	wantOwner(t, upgraded, "first")
}

func TestAnOlderProgramErasesNoField(t *testing.T) {
	t.Parallel()
	east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
	east.open(1000)
	accounts := west.upgrade()
	must(t, accounts.Open(t.Context(), ann, withOwner("first")))
	home := east.ok("POST", "/lockstep/mend", fmt.Sprintf(`{"do":"export","account":%q}`, ann))
	west.fails("/lockstep/mend", fmt.Sprintf(`{"do":"import","account":%q,"source":%s}`, ann, home), "does not know")

	west.start() // An older process shares the database.
	west.do("paid", 100, "apply")
	west.ok("POST", "/lockstep/mend", fmt.Sprintf(`{"do":"row","account":%q}`, ann))
	west.want(900, 0, 100)
	wantOwner(t, accounts, "first")
}

func TestSettingsConvergeInEveryOrder(t *testing.T) {
	changes := []replicated.Setting[int]{{Value: 9, Version: 1}, {Value: 3, Version: 2}, {Value: 4, Version: 2}}
	for _, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		var s replicated.Setting[int]
		for _, i := range order {
			s.Set(changes[i])
		}
		if s != changes[2] {
			t.Errorf("the order %v gives %+v", order, s)
		}
	}
}

func TestClosingErasesEveryCopy(t *testing.T) {
	t.Parallel()
	arbiter, _ := arbitertest.Start(t)
	for name, create := range databases {
		t.Run(name, func(t *testing.T) {
			east, west := newSite(t, create, true), newSite(t, create, false)
			accounts := east.upgrade()
			west.upgrade()
			must(t, accounts.Open(t.Context(), ann, withOwner("private-1")))
			opening := east.ok("GET", "/lockstep/definitions?for=west", "")
			east.deliverTo(west)
			const rename = `,"Owner":{"value":"private-2","version":1}`
			must(t, east.send("owner", "lagging", rename, "try", "confirm"))
			wantOwner(t, accounts, "private-2")
			east.do("paid", 100, "try")
			wantError(t, east.send("close", "open", "", "try"), 425, "open transactions")
			east.do("paid", 100, "confirm")
			must(t, east.send("close", "open", "", "try"))
			wantError(t, east.call("late", 1, "try"), 425, "being closed")
			must(t, east.send("close", "open", "", "confirm"))
			wantError(t, east.call("late", 1, "try"), 409, "account_closed")
			wantError(t, accounts.Open(t.Context(), ann, withOwner("private-1")), 409, "account_closed")

			// The replica gets the closing first.
			must(t, errors.Join(west.send("close", "open", "", "apply"), west.send("owner", "lagging", rename, "apply")))
			west.do("paid", 100, "apply")
			west.ok("POST", "/lockstep/definitions", opening)
			for _, at := range []*site{east, west} {
				at.want(900, 0, 100)
				for _, column := range []string{"credits WHERE owner", "lockstep_account WHERE record", "lockstep_entry WHERE payload", "lockstep_definition WHERE body"} {
					if at.count(column+" LIKE '%private%'") != 0 {
						t.Errorf("personal data is left in %s", column)
					}
				}
			}
			s := newScanner(t, arbiter, east, west)
			s.wantNone(s.scan())

			// A retry after a failover learns that it was paid.
			west.adopt(202, "&forced=true&at_risk=allow", "")
			west.do("paid", 100, "try", "confirm")
			west.want(900, 0, 100)
		})
	}
}

func TestClosingErasesAStoredRelease(t *testing.T) {
	t.Parallel()
	east := newSite(t, sqlite, true)
	must(t, east.upgrade().Open(t.Context(), ann, withOwner("private")))
	east.adopt(201, "", east.release(200))
	must(t, east.send("close", "closing", "", "try", "confirm"))
	if release := east.ok("GET", slotPath("released", 200), ""); strings.Contains(release, "private") {
		t.Fatal(release)
	}
}

func TestARepairKeepsAPayloadFieldThatTheHomeIgnored(t *testing.T) {
	t.Parallel()
	arbiter, _ := arbitertest.Start(t)
	east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
	east.open(1000)
	west.open(1000)
	replicated.Handle(east.accounts, "owner", replicated.Branch[credits, request]{
		Effect: func(r request) branch.Held { return branch.Held{Account: r.User} }, Confirm: func(*credits, request) {}})
	inWest := west.upgrade()
	east.do("paid", 100, "try", "confirm")
	west.do("paid", 100, "apply")
	s := newScanner(t, arbiter, east, west)
	s.wantNone(s.scan()) // An empty new field is no drift.

	const early = `,"Owner":{"value":"first","version":1}`
	must(t, errors.Join(east.send("owner", "lagging", early, "try", "confirm"), west.send("owner", "lagging", early, "apply")))
	inEast := east.upgrade()
	home := east.ok("POST", "/lockstep/mend", fmt.Sprintf(`{"do":"export","account":%q}`, ann))
	west.fails("/lockstep/mend", fmt.Sprintf(`{"do":"import","account":%q,"source":%s}`, ann, home), "ignored")
	if err := catchUp(east, west).Prepare(t.Context(), []int{annSlot}); !errors.Is(err, history.ErrRefused) {
		t.Fatalf("a handover gives %v", err)
	}
	east.exec("DELETE FROM lockstep_account")
	s = newScanner(t, arbiter, east, west)
	s.wantNone(s.repair())
	wantOwner(t, inEast, "first")
	wantOwner(t, inWest, "first")
}
