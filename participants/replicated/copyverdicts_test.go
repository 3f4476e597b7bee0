package replicated_test

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

const copyVerdictsFile = "testdata/copy-verdicts.txt"

// olderEntriesLost has lost two entries whose outcomes remain, so the handover does not bring them back.
const olderEntriesLost = "new, two other entries lost"

// copyPasts are the replicas of accounts whose home has posted the explored branch.
var copyPasts = map[string]exploration{
	"new":                          {stored: "nothing"},
	"new, one other lost":          {stored: "nothing", lostOthers: 1},
	"new, two others lost":         {stored: "nothing", lostOthers: 2},
	olderEntriesLost:               {stored: "nothing"},
	"held":                         {stored: "held"},
	"held, entry lost":             {stored: "held", lostEntry: true},
	"posted":                       {stored: "posted"},
	"posted, entry lost":           {stored: "posted", lostEntry: true},
	"posted, all lost":             {stored: "posted", lostEntry: true, lostRows: true},
	"posted, all and another lost": {stored: "posted", lostEntry: true, lostRows: true, lostOthers: 1},
}

// copyAccounts moves one account for each of copyPasts to west, and returns their results.
func copyAccounts(east, west *site, isLive, isHuge bool) map[string]string {
	replicas := map[string]*exploration{}
	for i, name := range slices.Sorted(maps.Keys(copyPasts)) {
		replica := copyPasts[name]
		replica.site, replica.user = west, fmt.Sprintf("{%s}case%d-", tagOf(annSlot), i)
		(&exploration{site: east, user: replica.user, home: true, stored: "posted"}).prepare()
		replica.prepare()
		if name == olderEntriesLost {
			replica.lose("earlier0", true, false)
			replica.lose("earlier1", true, false)
		}
		replicas[name] = &replica
	}
	if isHuge {
		west.accounts.SetReadLimits(0, 0, 0)
	}
	var snapshot string
	if isLive {
		snapshot = east.releaseLive(200)
		must(east.t, catchUp(east, west).Complete(east.t.Context(), []int{annSlot}))
	} else {
		snapshot = east.release(200)
	}
	west.ok("POST", slotPath("adopt", 202), snapshot)
	blocks := west.ok("GET", "/lockstep/blocks", "")
	results := map[string]string{}
	for name, replica := range replicas {
		results[name] = replica.describe("g", nil)
		if strings.Contains(blocks, replica.user) {
			results[name] += "+blocked"
		}
	}
	return results
}

func TestEveryCopyGetsItsRecordedVerdict(t *testing.T) {
	t.Parallel()
	recorded := readResults(t, copyVerdictsFile)
	var lines []string
	for _, way := range []string{"a snapshot | small", "a snapshot | huge", "a catch-up | small", "a catch-up | huge"} {
		for name, create := range databases {
			if testing.Short() && name != "SQLite" && way != "a catch-up | small" {
				continue
			}
			t.Run(name+", "+way, func(t *testing.T) {
				east, west := newSite(t, create, true), newSite(t, create, false)
				for _, s := range []*site{east, west} {
					s.enable()
					s.switchToFormat4()
				}
				for past, got := range copyAccounts(east, west, strings.HasPrefix(way, "a catch-up"), strings.HasSuffix(way, "huge")) {
					key := way + " | " + past
					lines = append(lines, key+": "+got+"\n")
					if strings.HasPrefix(got, "TWICE") && !strings.HasSuffix(got, "+blocked") {
						t.Errorf("%s: the branch is posted twice, and its account is in use", key)
					}
					if !*recordVerdicts && !slices.Equal(recorded[key], []string{got}) {
						t.Errorf("%s: got %s, want %v", key, got, recorded[key])
					}
				}
			})
		}
	}
	if *recordVerdicts && !testing.Short() {
		slices.Sort(lines)
		must(t, os.WriteFile(copyVerdictsFile, []byte(strings.Join(slices.Compact(lines), "")), 0o644))
	}
}
