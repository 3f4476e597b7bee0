package sidecar

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// recoverWest replaces west's database by an empty one, and restores it from source.
func (r *rowRegions) recoverWest(create testdb.Create, source history.Endpoint, slots []int) {
	t := r.t
	r.restart(shopFile(t), r.east().database, databaseWith(t, create, shopSchema...))
	for _, n := range slots {
		r.west().want("POST /lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":101,"here":false}]`, n), http.StatusOK, "")
	}
	claim := storecheck.Claim{Position: storecheck.Position{ID: "west", Generation: 1}}
	send := func(_ context.Context, path string, body []byte) ([]byte, error) {
		for isRepeat := false; ; isRepeat = true {
			w := r.west().send("POST "+path, string(body), storecheck.Header, claim.String())
			answer, err := storecheck.ParseClaim(w.Header().Get(storecheck.Header))
			must(t, err)
			claim.Position = claim.Replace(claim.Position, answer.Position)
			if claim.Challenges = answer.Challenges; len(answer.Challenges) > 0 && !isRepeat {
				continue
			}
			if w.Code != http.StatusOK {
				return nil, fmt.Errorf("%d %s", w.Code, w.Body)
			}
			return w.Body.Bytes(), nil
		}
	}
	order := func(request storecheck.Request) {
		body, err := json.Marshal(request)
		must(t, err)
		_, err = send(t.Context(), storecheck.Path, body)
		must(t, err)
	}
	order(storecheck.Request{Do: storecheck.DoBind, Identity: storecheck.Identity{ID: "west", Generation: 1}})
	identity := storecheck.Identity{ID: "west", Generation: 2}
	claim.Position.Generation = identity.Generation
	order(storecheck.Request{Do: storecheck.DoBegin, Identity: identity})
	claim.Recovery = true
	blocked, err := history.CatchUp{SourceRegion: "east", Source: source, Target: send}.Restore(t.Context(), slots, func(string) {})
	if err != nil || len(blocked) > 0 {
		t.Fatalf("the recovery has blocked %v: %v", blocked, err)
	}
	order(storecheck.Request{Do: storecheck.DoFinish, Identity: identity})
}

// A delete compacts its row's postings at once, while replication has yet to deliver them.
func TestRowsThatAreDeletedDuringARecoveryHaveEachPostingOnce(t *testing.T) {
	const deletesInSlot, deletesElsewhere = 8, 12
	revision := regexp.MustCompile(`"revision":\d+`)
	var inSlot, elsewhere []string
	first := barrier.SlotOf(accountOf("customers", "gone"))
	slots := []int{first}
	for i := 0; len(inSlot) < deletesInSlot; i++ {
		id := fmt.Sprint("c", i)
		if n := barrier.SlotOf(accountOf("customers", id)); n == first {
			inSlot = append(inSlot, id)
		} else if len(elsewhere) < deletesElsewhere {
			elsewhere, slots = append(elsewhere, id), append(slots, n)
		}
	}
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := startEmpty(t, create, shopFile(t), shopSchema...)
		r.isLagging = true
		for _, id := range slices.Concat([]string{"gone"}, inSlot, elsewhere) {
			r.commits("sign-up", fmt.Sprintf(`{"id":%q,"email":"%[1]s@example.com","name":"A"}`, id))
		}
		erase := func(id string) {
			r.commits("deposit", fmt.Sprintf(`{"wallet":%q,"amount":5}`, id))
			r.commits("withdraw", fmt.Sprintf(`{"wallet":%q,"amount":5}`, id))
			r.commits("erase", fmt.Sprintf(`{"id":%q,"orders":[]}`, id))
		}
		erase("gone")
		requests := 0
		source := func(ctx context.Context, path string, body []byte) ([]byte, error) {
			if requests < deletesElsewhere {
				erase(elsewhere[requests])
			}
			if requests%3 == 0 && requests/3 < deletesInSlot {
				erase(inSlot[requests/3])
			}
			requests++
			return r.east().history(ctx, path, body)
		}
		r.recoverWest(create, source, slices.Compact(slices.Sorted(slices.Values(slots))))
		r.arrive(r.backlog...)
		records := func(text string) []string { return strings.Split(revision.ReplaceAllString(text, ""), "; ") }
		const query = "SELECT id, record FROM lockstep_account WHERE id LIKE 'wallets:%' ORDER BY id"
		west := records(r.west().query(query))
		for _, record := range records(r.east().query(query)) {
			if !slices.Contains(west, record) {
				t.Errorf("west has other postings than %s", record)
			}
		}
		r.areEqual("customers", "wallets")
	})
}
