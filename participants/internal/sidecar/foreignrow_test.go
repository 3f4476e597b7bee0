package sidecar

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/region/history"
)

func (s *site) history(_ context.Context, path string, body []byte) ([]byte, error) {
	w := s.send("POST "+path, string(body))
	if w.Code != http.StatusOK {
		return nil, fmt.Errorf("%d %s", w.Code, w.Body)
	}
	return w.Body.Bytes(), nil
}

func TestARowThatWasNeverAdoptedStopsOnlyItsAccountInAHandover(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startRegions(t, cardFile, newDatabase(t, create, cardTable, cardRows), newDatabase(t, create, cardTable, cardRows, "UPDATE cards SET balance = 7000 WHERE id = 2"))
		ctx, east, west := t.Context(), r.east(), r.west()
		east.want("POST /adoption", "", 200, "")
		r.step("debit", "1", 10).succeeds(east, "try")
		held := r.step("debit", "2", 30).succeeds(east, "try")
		slots := []int{barrier.SlotOf("1"), barrier.SlotOf("2")}
		for _, n := range slots {
			west.want("POST /lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":101}]`, n), 200, "")
			east.want("POST /lockstep/release?live=true", fmt.Sprintf(`[{"slot":%d,"epoch":200}]`, n), 200, "")
		}
		c := history.CatchUp{SourceRegion: "east", Source: east.history, Target: west.history}
		must(t, c.Complete(ctx, slots))
		var releases []history.Release
		for _, n := range slots {
			snapshot := east.send(fmt.Sprintf("GET /lockstep/released?slot=%d&epoch=200", n), "").Body.Bytes()
			releases = append(releases, history.Release{Slot: n, Epoch: 202, Snapshot: snapshot})
		}
		_, err := history.Ask[struct{}](ctx, west.history, history.DoAdopt, releases)
		must(t, err)
		const balances = "SELECT balance FROM cards ORDER BY id"
		contains(t, c.RestoreHolds(ctx, "2", releases[1]), "never adopted")
		west.has(balances, "90; 7000")

		// Neither this repair nor drift's frees the account without its hold.
		west.exec("DELETE FROM cards WHERE id = 2")
		contains(t, c.Repair(ctx, "2"), "lacks a hold")
		west.want("POST /lockstep/repair", `{"do":"unblock","account":"2"}`, 200, "")
		west.want("GET /lockstep/blocks", "", 200, held.gid)

		for range 2 {
			must(t, c.RestoreHolds(ctx, "2", releases[1]))
			must(t, c.Repair(ctx, "2"))
		}
		west.want("GET /lockstep/blocks", "", 200, `"accounts":null`)
		west.has(balances, "90; 70")
	})
}
