package core

import (
	"errors"
	"testing"
)

func TestAReplicasOpenTryDoesNotRefuseAKey(t *testing.T) {
	unreadable, binding := errors.New("the home is unreadable"), []Event{{Operation: Operation{Bind: "another body"}}}
	for name, c := range map[string]struct {
		key       Snapshot
		isRefused bool
	}{
		"open in a replica":      {Snapshot{Account: Account{Pending: binding}, Stale: unreadable}, false},
		"committed in a replica": {Snapshot{Account: Account{Events: binding}, Stale: unreadable}, true},
		"open in its home":       {Snapshot{Account: Account{Pending: binding}}, true},
	} {
		r := Request{View: View{"key": c.key}, task: task{key: "key"}}
		if end, _ := r.judge().(Finish); end.Err == nil || errors.Is(end.Err, unreadable) == c.isRefused {
			t.Errorf("%s: the request ends with %v", name, end.Err)
		}
	}
}
