package arbiter

import (
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// memberErrors are those in a member's status, where etcd lists its alarms only as text.
type memberErrors []string

func (e memberErrors) Error() string { return strings.Join(e, "; ") }

// Is matches rpctypes.ErrNoSpace while the member has that alarm.
func (e memberErrors) Is(target error) bool {
	isNoSpace := func(text string) bool { return strings.Contains(text, etcdserverpb.AlarmType_NOSPACE.String()) }
	return target == rpctypes.ErrNoSpace && slices.ContainsFunc(e, isNoSpace)
}
