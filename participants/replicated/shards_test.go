package replicated_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// openShards keeps ann in a database from create, and the other slots in SQLite.
func openShards(t *testing.T, create database) *branch.Shards[*site] {
	other, _ := sqlite(t)
	address, schema := create(t)
	addresses := []string{other, other}
	addresses[slot.ShardOf(annSlot, 2)] = address
	shards, err := branch.OpenShards(t.Context(), branch.ShardOptions[*site]{
		Databases: addresses, Barrier: barrier.Options{Schema: schema},
		Account: func(payload []byte) string {
			var r request
			if json.Unmarshal(payload, &r) != nil {
				return ""
			}
			return r.User
		},
		Setup: func(ctx context.Context, p *branch.Participant) (s *site, err error) {
			s = &site{t: t, db: p.Barrier().DB(), dialect: sqldb.Dialect{Dialect: p.Barrier().Dialect()}, schema: schema}
			err = s.dialect.Migrate(ctx, s.db, "CREATE TABLE IF NOT EXISTS credits (id varchar(128) PRIMARY KEY, free bigint, held bigint, spent bigint, tier varchar(20))")
			if err != nil {
				return nil, err
			}
			if s.accounts, err = replicated.New(ctx, p, s.table()); err == nil {
				replicated.Handle(s.accounts, "spend", spend)
			}
			return s, err
		},
	})
	must(t, err)
	t.Cleanup(func() { must(t, shards.Close()) })
	return shards
}

func TestAHoldIsHandedOverBetweenParticipantsWithTwoDatabases(t *testing.T) {
	gid := "g" // It must be in the other database, so that only the payload leads to ann's.
	for i := 0; slot.ShardOf(slot.Of(gid), 2) == slot.ShardOf(annSlot, 2); i++ {
		gid = fmt.Sprint("g", i)
	}
	for name, create := range databases {
		t.Run(name, func(t *testing.T) {
			east, west := openShards(t, create), openShards(t, create)
			send := func(to *branch.Shards[*site], method, path, body string, epoch int) string {
				t.Helper()
				r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
				for header, value := range map[string]int{barrier.HeaderSlot: slot.Of(gid), barrier.HeaderEpoch: epoch, barrier.HeaderAccountSlot: annSlot, barrier.HeaderAccountEpoch: epoch} {
					r.Header.Set(header, fmt.Sprint(value))
				}
				if to.Handler().ServeHTTP(w, r); w.Code != http.StatusOK {
					t.Fatalf("%s: %d %s", path, w.Code, w.Body)
				}
				return w.Body.String()
			}
			base := slot.DatabasePath(slot.ShardOf(annSlot, 2), 2) + "/lockstep/"
			for _, region := range []*branch.Shards[*site]{east, west} {
				send(region, "POST", base+"homes", fmt.Sprintf(`[{"slot":%d,"epoch":101,"here":%t}]`, annSlot, region == east), 101)
				s, err := region.For(ann)
				must(t, err)
				must(t, s.accounts.Open(t.Context(), ann, credits{Free: 1000}))
			}
			payload := fmt.Sprintf(`{"User":%q,"Amount":30}`, ann)
			send(east, "POST", "/spend/try?gid="+gid+"&branch_id=01&trans_type=tcc&op=try", payload, 101)
			send(east, "POST", base+"release", fmt.Sprintf(`[{"slot":%d,"epoch":200}]`, annSlot), 101)
			released := send(east, "GET", fmt.Sprintf("%sreleased?slot=%d&epoch=200", base, annSlot), "", 101)
			send(west, "POST", fmt.Sprintf("%sadopt?slot=%d&epoch=202", base, annSlot), released, 202)
			send(west, "POST", "/spend/confirm?gid="+gid+"&branch_id=01&trans_type=tcc&op=confirm", payload, 202)

			s, err := west.For(ann)
			must(t, err)
			var got credits
			must(t, s.db.QueryRow("SELECT free, held, spent FROM credits").Scan(&got.Free, &got.Held, &got.Spent))
			if got != (credits{Free: 970, Spent: 30}) {
				t.Errorf("ann has %+v in west", got)
			}
			if err := barrier.MigrateSchema(t.Context(), s.db, s.dialect.Dialect, s.schema); !errors.Is(err, barrier.ErrAssignment) {
				t.Errorf("opening one of the databases on its own: %v", err)
			}
		})
	}
}
