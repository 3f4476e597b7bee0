package arbiter

import (
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/lockstep-tx/lockstep/region/etcdread"
)

// memberErrors are those in a member's status, where etcd lists its alarms only as text.
type memberErrors []string

func (e memberErrors) Error() string { return strings.Join(e, "; ") }

// Is matches rpctypes.ErrNoSpace while the member has that alarm.
func (e memberErrors) Is(target error) bool {
	return target == rpctypes.ErrNoSpace && etcdread.HasNoSpaceAlarm(e)
}
