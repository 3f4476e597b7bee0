package etcdread

import (
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// HasNoSpaceAlarm decodes the errors in a member's status, where etcd prints its alarms.
// The typed list of alarms is no substitute, because a member needs a majority to return it.
func HasNoSpaceAlarm(statusErrors []string) bool {
	return slices.ContainsFunc(statusErrors, func(text string) bool { return strings.Contains(text, etcdserverpb.AlarmType_NOSPACE.String()) })
}
