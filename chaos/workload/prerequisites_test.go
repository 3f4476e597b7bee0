package workload

import (
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

func TestAReplayedRequestFollowsOnlyAnUnfollowedCommit(t *testing.T) {
	p := newPrerequisites()
	refund, review := &history.Request{Follows: "order"}, &history.Request{Uses: []string{"order"}}
	if p.admit("refund-1", refund) || p.admit("review", review) {
		t.Error("a request is sent before its order has committed")
	}
	p.note(&history.Op{Gid: "order", Request: &history.Request{}, Value: history.Committed})
	if !p.admit("review", review) || !p.admit("refund-1", refund) || !p.admit("refund-1", refund) {
		t.Error("a request or its repeat is not sent after the commit")
	}
	if p.note(&history.Op{Gid: "refund-1", Request: refund}); p.admit("refund-2", refund) {
		t.Error("a second refund is sent while the first has no known outcome")
	}
	if p.note(&history.Op{Gid: "refund-1", Request: refund, Value: history.Aborted}); !p.admit("refund-2", refund) {
		t.Error("a second refund is not sent after the first has aborted")
	}
}
