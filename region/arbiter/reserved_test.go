package arbiter

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestRawRequestsCannotBypassTheAdminRole(t *testing.T) {
	put := func(key, value string) []*pb.RequestOp {
		return []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}}}
	}
	move := func(from slot.Status, to slot.Owner) *pb.TxnRequest {
		was := &pb.Compare_Value{Value: []byte(mustJSON(slot.Owner{Region: "east", To: "west", Status: from}))}
		return &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte(ownKey(1)), Target: pb.Compare_VALUE, TargetUnion: was}}, Success: put(ownKey(1), mustJSON(to))}
	}
	west := slot.Owner{Region: "west", Status: slot.Active}
	handover, policy := move(slot.Sealed, west), &pb.TxnRequest{Success: put("/team"+tablePrefix+"policy/failover", "{}")}
	for name, c := range map[string]struct {
		request               any
		operator, coordinator bool
	}{
		"handover":            {handover, true, true},
		"failed comparison":   {&pb.TxnRequest{Compare: handover.Compare, Failure: handover.Success}, false, true},
		"move without a seal": {move(slot.Draining, west), false, true},
		"forged seal":         {move(slot.Draining, slot.Owner{Region: "east", Status: slot.Sealed}), false, true},
		"decision":            {&pb.PutRequest{Key: []byte(decKey(1, "g"))}, false, true},
		"topic":               {&pb.PutRequest{Key: []byte(tablePrefix + "topics/paid")}, false, true},
		"nested policy":       {&pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: policy}}}}, false, false},
		"range":               {&pb.DeleteRangeRequest{Key: []byte("/"), RangeEnd: []byte{0}}, false, false},
	} {
		for coordinator, want := range map[bool]bool{false: c.operator, true: c.coordinator} {
			if action := reservedAction("/etcdserverpb.KV/Txn", c.request, coordinator); (action == "") != want {
				t.Errorf("%s, coordinator %t: %q", name, coordinator, action)
			}
		}
	}
	if reservedAction("/etcdserverpb.Cluster/MemberAdd", nil, false) == "" {
		t.Error("an operator may add a member")
	}
}
