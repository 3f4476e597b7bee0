package place

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// TestAnArbiterThatFillsUpTakesNoNewGlobalTransactions: decisions are kept for a region that stays away; before they fill the arbiter up,
// which would end handovers and failovers too, begins are refused, and taken again when there is room.
func TestAnArbiterThatFillsUpTakesNoNewGlobalTransactions(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	m := arbiter.Member{Name: "a", Dir: t.TempDir(), Client: arbitertest.FreeAddr(t), Peer: arbitertest.FreeAddr(t), TickMillis: 20, QuotaBytes: 32 << 20}
	m.Cluster = []string{"a=" + m.Peer}
	running, err := arbiter.Start(ctx, m)
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	cli, err := clientv3.New(clientv3.Config{Endpoints: []string{m.Client}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer cli.Close()
	a := arbiter.New(cli, nil)
	if err := a.Init(ctx, []string{"east", "west"}, time.Now(), func(int) string { return "east" }); err != nil {
		t.Fatal(err)
	}
	p := &Place{cfg: Config{Self: "east", Arbiter: a, Log: slog.New(slog.DiscardHandler)}}
	p.heard.Store(time.Now().Add(time.Hour).UnixMilli())
	p.lookAtUsage(ctx)
	if err := p.Arbiter(); err != nil || p.Usage().QuotaBytes != m.QuotaBytes {
		t.Fatalf("empty: %v, %+v", err, p.Usage())
	}
	body := []byte(strings.Repeat("x", arbiter.DecisionBytesMax))
	// etcd updates its size when it flushes, normally on a timer. A physical compaction flushes at once.
	compact := func() {
		got, err := cli.Get(ctx, "/")
		if err == nil {
			_, err = cli.Compact(ctx, got.Header.Revision, clientv3.WithCompactPhysical())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var gids []string
	for i := 0; p.Arbiter() == nil; i++ {
		gid := fmt.Sprint("g", i)
		gids = append(gids, gid)
		if _, err := a.Decide(ctx, arbiter.Decision{Slot: 1, Gid: gid, Epoch: slot.Initial(1), Body: body}); err != nil {
			t.Fatal(err)
		}
		if i%20 == 0 {
			compact()
			p.lookAtUsage(ctx)
		}
	}
	if err := p.Arbiter(); !strings.Contains(err.Error(), "% full") || p.Usage().Percent() > 80 {
		t.Fatalf("full: %v, %+v", err, p.Usage())
	}
	generation := int64(0)
	for some := range slices.Chunk(gids, 100) {
		if generation, err = a.Remove(ctx, 1, slot.Initial(1), generation, some); err != nil {
			t.Fatal(err)
		}
	}
	compact()
	for p.Arbiter() != nil {
		if ctx.Err() != nil {
			t.Fatalf("there is room again: %v, %+v", p.Arbiter(), p.Usage())
		}
		time.Sleep(50 * time.Millisecond)
		p.lookAtUsage(ctx)
	}
}
