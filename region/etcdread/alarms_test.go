package etcdread_test

import (
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/lockstep-tx/lockstep/region/etcdread"
)

func TestOnlyTheAlarmForSpaceIsDecodedAsSuch(t *testing.T) {
	for alarm, want := range map[etcdserverpb.AlarmType]bool{etcdserverpb.AlarmType_NOSPACE: true, etcdserverpb.AlarmType_CORRUPT: false} {
		printed := (&etcdserverpb.AlarmMember{MemberID: 7, Alarm: alarm}).String()
		if got := etcdread.HasNoSpaceAlarm([]string{"etcdserver: no leader", printed}); got != want {
			t.Errorf("%q: got %t", printed, got)
		}
	}
}
