package arbiter

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"
)

func TestAMemberThatAvoidsLeadingPassesItOn(t *testing.T) {
	members, _ := cluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	leaderOtherThan := func(not *Running) *Running {
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			if i := slices.IndexFunc(members, func(m *Running) bool { return m != not && m.etcd.Server.Leader() == m.etcd.Server.MemberID() }); i >= 0 {
				return members[i]
			}
		}
		t.Fatal("no other member leads")
		return nil
	}
	first := leaderOtherThan(nil)
	go first.AvoidLeading(ctx, 50*time.Millisecond, slog.New(slog.DiscardHandler))
	leaderOtherThan(first)
}
