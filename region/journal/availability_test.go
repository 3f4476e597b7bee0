//go:build servers

package journal

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestSpreadDatabaseIsUsedOnlyWhileItIsUpAndTheJournalsOwn(t *testing.T) {
	onEachKind(t, func(t *testing.T, fresh func(int) []string) {
		ctx, urls := t.Context(), fresh(2)
		far, err := url.Parse(urls[1])
		if succeed(t, err); far.Host == "" {
			t.Skip("a file cannot be unreachable")
		}
		link, err := netproxy.Open(netproxy.Route{Name: "journal", Listen: "127.0.0.1:0", To: far.Host})
		succeed(t, err)
		t.Cleanup(func() { succeed(t, link.Close()) })
		far.Host = link.Addr()
		succeed(t, link.Cut(netproxy.Refuse))
		wantUnopened(t, "pairing requires all", urls[0], far.String())

		direct := openPaired(t, 7, urls...).all[1]
		j := openAll(t, urls[0], far.String())
		await := func(state string) {
			t.Helper()
			for end := time.Now().Add(time.Minute); !strings.Contains(fmt.Sprint(j.CheckSlot(512)), state); time.Sleep(20 * time.Millisecond) {
				if time.Now().After(end) {
					t.Fatalf("the database's state is %v, want %s", j.CheckSlot(512), state)
				}
			}
		}
		wantPartial := func(prefix string) {
			t.Helper()
			if err := j.Append(ctx, payments(prefix, 20)); slot.ErrorFor(err, 0) != nil || slot.ErrorFor(err, 512) == nil {
				t.Fatalf("%s: %v", prefix, err)
			}
		}
		wantPartial("down")
		succeed(t, direct.writeIdentity(ctx, map[int]int64{partID: 8}, replaceStored))
		link.Heal()
		await("belongs to another journal")
		wantPartial("foreign")
		succeed(t, direct.writeIdentity(ctx, map[int]int64{partID: 7}, replaceStored))
		await("<nil>")
		mustAppend(t, j, payments("up", 20)...)
		succeed(t, link.Cut(netproxy.Drop))
		wantPartial("hung")
		link.Heal()
		await("<nil>")
	})
}
