//go:build servers

package backup

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

func TestOnlyACurrentReplicaIsSeededWithTheTimeOfItsBackup(t *testing.T) {
	l := &Local{Manifest: Manifest{Region: "west", Started: time.UnixMilli(7000)}}
	for engine, open := range map[string]func(*testing.T) *database{
		sqlite: func(t *testing.T) *database {
			db := newSQLite(t)
			db.barrier = DefaultBarrierSchema
			return db
		},
		postgres: func(t *testing.T) *database {
			_, address, _ := newDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL")
			db := prepared(t, address)
			db.barrier = "public"
			return db
		},
		mysql: func(t *testing.T) *database {
			_, address, _ := newDatabase(t, "LOCKSTEP_TEST_MYSQL_URL")
			db := prepared(t, address)
			db.barrier = db.name
			return db
		},
	} {
		t.Run(engine, func(t *testing.T) {
			ctx, db := t.Context(), open(t)
			table := db.barrierTable("lockstep_store")
			must(t, db.exec(ctx, "CREATE TABLE "+db.barrierTable("lockstep_fence")+" (epoch int, home_epoch int, copied boolean)"))
			must(t, l.seedParticipant(ctx, db)) // An older SDK has no such table.
			must(t, db.exec(ctx, "CREATE TABLE "+table+" (name varchar(64), detail text, written_ms bigint)"))
			must(t, l.seedParticipant(ctx, db)) // A database that was never registered has no identity.
			must(t, db.exec(ctx, "INSERT INTO "+table+" VALUES ('identity', '', 0), ('lane', '', 9000)"))
			for stored, want := range map[string]storecheck.Identity{
				`{"id":"a","generation":2,"region":"west"}`:                   {ID: "a", Generation: 2, Region: "west", IntactMillis: 7000},
				`{"id":"a","region":"west","mark":"behind","intact_ms":5000}`: {ID: "a", Region: "west", Mark: storecheck.Behind, IntactMillis: 5000},
				`{"id":"a","region":"east"}`:                                  {ID: "a", Region: "east"},
				`{"id":"pinned"}`:                                             {ID: "pinned"},
			} {
				must(t, db.exec(ctx, "UPDATE "+table+" SET detail = '"+stored+"' WHERE name = 'identity'"))
				must(t, l.seedParticipant(ctx, db))
				if got, err := db.readIdentity(ctx); err != nil || got != want {
					t.Errorf("%s became %+v, %v; want %+v", stored, got, err, want)
				}
			}

			must(t, db.exec(ctx, "UPDATE "+table+` SET detail = '{"id":"a","region":"west"}', written_ms = 3000`))
			must(t, l.seedParticipant(ctx, db))
			if got, err := db.readIdentity(ctx); err != nil || got.IntactMillis != 3000 {
				t.Errorf("a standby that stopped at 3000 became %+v, %v", got, err)
			}

			must(t, db.exec(ctx, "ALTER TABLE "+table+" ADD commits bigint"))
			must(t, db.writeIdentity(ctx, storecheck.Identity{ID: "a", Deployment: "live"}))
			must(t, db.markStore(ctx, "restore-1", "live-staging"))
			if got, err := db.readIdentity(ctx); err != nil || got.Deployment != "live-staging" {
				t.Errorf("a copy's database became %+v, %v", got, err)
			}
		})
	}
}
