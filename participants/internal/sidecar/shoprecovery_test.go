package sidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// recovery has east as the home, north as a replica that gets only what a test applies, and west as the target.
type recovery struct {
	*rowRegions
	north  *site
	target history.Endpoint
	finish func()
}

// onEachRecovery runs with barrier rows, and with outcome lines in their place.
func onEachRecovery(t *testing.T, run func(*testing.T, *recovery)) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		for _, replaceRows := range []bool{false, true} {
			if isOnServer := !strings.HasSuffix(t.Name(), "SQLite"); isOnServer && testing.Short() && !replaceRows {
				continue
			}
			t.Run(fmt.Sprint("replaced rows ", replaceRows), func(t *testing.T) {
				r := &recovery{rowRegions: startEmpty(t, create, shopFile(t), shopSchema...)}
				north, err := databaseWith(t, create, shopSchema...).start(shopFile(t), Options{Name: "own", Coordinator: r.rowRegions})
				must(t, err)
				r.north, r.isLagging = north, true
				for _, s := range []*site{r.east(), r.west(), north} {
					repeatUntilDone(t, s, history.DoEnable, history.Enabling{ReplaceRows: replaceRows})
				}
				run(t, r)
			})
		}
	})
}

func repeatUntilDone(t *testing.T, s *site, action string, request any) {
	for done := (history.Progress{More: true}); done.More; {
		var err error
		done, err = history.Ask[history.Progress](t.Context(), s.history, action, request)
		must(t, err)
	}
}

// begin marks west as being recovered.
func (r *recovery) begin() {
	t := r.t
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
	claim.Generation = identity.Generation
	order(storecheck.Request{Do: storecheck.DoBegin, Identity: identity})
	claim.Recovery = true
	r.target = send
	r.finish = func() { order(storecheck.Request{Do: storecheck.DoFinish, Identity: identity}) }
}

// do commits a branch for a customer, and returns its parts.
func (r *recovery) do(name, id string) []step {
	const money = `{"wallet":%q,"amount":5}`
	payloads := map[string]string{"sign-up": `{"id":%q,"email":"%[1]s@example.com","name":"A"}`, "deposit": money, "withdraw": money, "erase": `{"id":%q,"orders":[]}`}
	earlier := len(r.backlog)
	r.commits(name, fmt.Sprintf(payloads[name], id))
	return slices.Clone(r.backlog[earlier:])
}

func (r *recovery) spendAndErase(id string) {
	for _, name := range []string{"deposit", "withdraw", "erase"} {
		r.do(name, id)
	}
}

func (r *recovery) compactEast() {
	repeatUntilDone(r.t, r.east(), history.DoCompact, history.Compaction{BeforeMillis: time.Now().Add(time.Second).UnixMilli()})
}

func applyAll(s *site, parts ...[]step) {
	for _, part := range slices.Concat(parts...) {
		part.succeeds(s, "apply")
	}
}

func slotOfCustomer(id string) int { return barrier.SlotOf(accountOf("wallets", id)) }

func (r *recovery) restore(c history.CatchUp, ids ...string) error {
	slots := map[int]bool{}
	for _, id := range ids {
		slots[slotOfCustomer(id)] = true
	}
	previous := ""
	blocked, err := c.Restore(r.t.Context(), slices.Sorted(maps.Keys(slots)), func(step string) {
		if step == previous {
			r.t.Errorf("a waiting command would see no progress: %s", step)
		}
		previous = step
	})
	if len(blocked) > 0 {
		r.t.Fatalf("the recovery has blocked %v", blocked)
	}
	return err
}

// endsWithEachPostingOnce lets replication deliver everything after the recovery.
func (r *recovery) endsWithEachPostingOnce() {
	r.finish()
	applyAll(r.west(), r.backlog)
	postings := func(s *site) []string {
		return regexp.MustCompile(`wallets:\S+|"(posted|postings)":"?-?\d+`).FindAllString(s.query("SELECT id, record FROM lockstep_account WHERE id LIKE 'wallets:%' ORDER BY id"), -1)
	}
	if east, west := postings(r.east()), postings(r.west()); !slices.Equal(east, west) || len(east) == 0 {
		r.t.Errorf("east has %s\nwest has %s", east, west)
	}
}

// A delete compacts its row's postings at once, while replication has yet to deliver them.
func TestRowsThatAreDeletedDuringARecoveryHaveEachPostingOnce(t *testing.T) {
	const deletesInSlot, deletesElsewhere = 8, 12
	var inSlot, elsewhere []string
	for i := 0; len(inSlot) < deletesInSlot; i++ {
		if id := fmt.Sprint("c", i); slotOfCustomer(id) == slotOfCustomer("gone") {
			inSlot = append(inSlot, id)
		} else if len(elsewhere) < deletesElsewhere {
			elsewhere = append(elsewhere, id)
		}
	}
	ids := slices.Concat([]string{"gone"}, inSlot, elsewhere)
	onEachRecovery(t, func(t *testing.T, r *recovery) {
		for _, id := range ids {
			r.do("sign-up", id)
		}
		r.spendAndErase("gone")
		requests := 0
		source := func(ctx context.Context, path string, body []byte) ([]byte, error) {
			if requests < deletesElsewhere {
				r.spendAndErase(elsewhere[requests])
			}
			if requests%3 == 0 && requests/3 < deletesInSlot {
				r.spendAndErase(inSlot[requests/3])
			}
			requests++
			return r.east().history(ctx, path, body)
		}
		r.begin()
		must(t, r.restore(history.CatchUp{SourceRegion: "east", Source: source, Target: r.target}, ids...))
		r.endsWithEachPostingOnce()
	})
}

func TestAnInterruptedRecoveryContinuesOnlyFromItsSource(t *testing.T) {
	onEachRecovery(t, func(t *testing.T, r *recovery) {
		applyAll(r.north, r.do("sign-up", "a"))
		r.spendAndErase("a")
		r.begin()
		hasOutcomes, errCut := false, errors.New("the link is cut")
		cutAfterOutcomes := func(ctx context.Context, path string, body []byte) ([]byte, error) {
			if hasOutcomes {
				return nil, errCut
			}
			hasOutcomes = strings.Contains(string(body), `"branches"`)
			return r.target(ctx, path, body)
		}
		if err := r.restore(history.CatchUp{SourceRegion: "east", Source: r.east().history, Target: cutAfterOutcomes}, "a"); !errors.Is(err, errCut) {
			t.Fatal(err)
		}
		if err := r.restore(history.CatchUp{SourceRegion: "north", Source: r.north.history, Target: r.target}, "a"); !errors.Is(err, history.ErrRefused) {
			t.Fatalf("a source that lacks the postings of the copied outcomes: %v", err)
		}
		must(t, r.restore(history.CatchUp{SourceRegion: "east", Source: r.east().history, Target: r.target}, "a"))
		if mark, err := history.InterruptedSource(t.Context(), r.target); mark != 0 || err != nil {
			t.Fatalf("a complete copy has left the mark %d: %v", mark, err)
		}
		r.endsWithEachPostingOnce()
	})
}

func TestARecoveryKeepsAPostingThatItsSourceGetsLater(t *testing.T) {
	onEachRecovery(t, func(t *testing.T, r *recovery) {
		signUp, deposit, withdrawal, erasure := r.do("sign-up", "a"), r.do("deposit", "a"), r.do("withdraw", "a"), r.do("erase", "a")
		applyAll(r.north, signUp, withdrawal, erasure)
		r.begin()
		applyAll(r.west(), deposit)
		catchUp := func(context.Context) error {
			applyAll(r.north, deposit)
			return nil
		}
		must(t, r.restore(history.CatchUp{SourceRegion: "north", Source: r.north.history, Target: r.target, AwaitSource: catchUp}, "a"))
		r.endsWithEachPostingOnce()
	})
}

func TestABackupWithAnOpenDeleteIsRecoveredAfterItsCompaction(t *testing.T) {
	onEachRecovery(t, func(t *testing.T, r *recovery) {
		applyAll(r.west(), r.do("sign-up", "a"))
		for _, part := range r.do("erase", "a") {
			part.succeeds(r.west(), "try")
		}
		r.compactEast()
		r.begin()
		must(t, r.restore(history.CatchUp{SourceRegion: "east", Source: r.east().history, Target: r.target}, "a"))
		r.endsWithEachPostingOnce()
	})
}

func TestARecoveryWarnsOfASourceThatSendsNoOutcomesInItsPages(t *testing.T) {
	for isOlder, want := range map[bool]int{false: 0, true: 1} {
		r := &recovery{rowRegions: startEmpty(t, testdb.SQLite, shopFile(t), shopSchema...)}
		r.isLagging = true
		r.do("sign-up", "a")
		r.spendAndErase("a")
		r.begin()
		source := func(ctx context.Context, path string, body []byte) ([]byte, error) {
			answer, err := r.east().history(ctx, path, body)
			if isOlder {
				answer = regexp.MustCompile(`,"outcomes":\{[^}]*\}`).ReplaceAll(answer, nil)
			}
			return answer, err
		}
		warnings := 0
		must(t, r.restore(history.CatchUp{SourceRegion: "east", Source: source, Target: r.target, Warn: func(string) { warnings++ }}, "a"))
		if warnings != want {
			t.Errorf("older source %v: %d warnings, want %d", isOlder, warnings, want)
		}
	}
}

func TestARecoveryEndsAlthoughAClosedAccountKeepsDiffering(t *testing.T) {
	r := &recovery{rowRegions: startEmpty(t, testdb.SQLite, shopFile(t), shopSchema...)}
	r.isLagging = true
	r.do("sign-up", "a")
	r.spendAndErase("a")
	r.begin()
	neverRestores := func(ctx context.Context, path string, body []byte) ([]byte, error) {
		if strings.HasSuffix(path, "="+history.DoRestore) {
			return []byte(`{"wallets:{a}":{"cause":"it has a posting that the source never gets"}}`), nil
		}
		return r.target(ctx, path, body)
	}
	waits := 0
	await := func(context.Context) error {
		if waits++; waits > 20 {
			return errors.New("the recovery goes on for ever")
		}
		return nil
	}
	c := history.CatchUp{SourceRegion: "east", Source: r.east().history, Target: neverRestores, AwaitSource: await}
	if blocked, err := c.Restore(t.Context(), []int{slotOfCustomer("a")}, func(string) {}); err != nil || len(blocked) != 1 {
		t.Fatalf("it has blocked %v: %v", blocked, err)
	}
}
