package arbiter

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file decides which requests need an admin. Coordinators act for the admins whom the control API has authenticated,
// so they may write everything except the policy.

var (
	operatorServices = []string{"/etcdserverpb.KV/", "/etcdserverpb.Lease/", "/etcdserverpb.Maintenance/"}
	operatorKeys     = []string{epochPrefix, sealPrefix, tablePrefix, Prefix + "probe", Prefix + "stirred"}
	reservedTables   = []string{tablePrefix + "approval/", tablePrefix + "definitions/", tablePrefix + "hold-waiver/", tablePrefix + "participant/", tablePrefix + "participant-tenants/", tablePrefix + "signed-out/", tablePrefix + "stores/", tablePrefix + "stores-reset/", tablePrefix + "survival/", tablePrefix + "topics/", tablePrefix + "topic-imports/"}
)

const forceFailover = "force a failover or change its recovery"

// reservedAction names the part of a request that needs an admin, or returns "".
func reservedAction(method string, request any, coordinator bool) string {
	if !slices.Contains(readMethods, method) && !hasAnyPrefix(method, operatorServices) {
		return "call " + method
	}
	return reservedWrite(request, nil, coordinator)
}

// reservedWrite checks a request that runs only if all of given are true.
func reservedWrite(request any, given []*pb.Compare, coordinator bool) string {
	switch r := request.(type) {
	case *pb.PutRequest:
		if r.GetLease() != 0 { // Its expiry deletes the key.
			given = nil
		}
		return reservedKey(r.GetKey(), r.GetValue(), given, coordinator)
	case *pb.DeleteRangeRequest:
		if len(r.GetRangeEnd()) > 0 {
			return "delete a range of keys"
		}
		return reservedKey(r.GetKey(), nil, nil, coordinator)
	case *pb.TxnRequest:
		if action := reservedOps(r.GetSuccess(), r.GetCompare(), coordinator); action != "" {
			return action
		}
		return reservedOps(r.GetFailure(), nil, coordinator)
	}
	return ""
}

func reservedOps(ops []*pb.RequestOp, given []*pb.Compare, coordinator bool) string {
	for _, op := range ops {
		for _, request := range []any{op.GetRequestPut(), op.GetRequestDeleteRange(), op.GetRequestTxn()} {
			if action := reservedWrite(request, given, coordinator); action != "" {
				return action
			}
		}
	}
	return ""
}

func reservedKey(fullKey, value []byte, given []*pb.Compare, coordinator bool) string {
	start := bytes.Index(fullKey, []byte(Prefix)) // A deployment's arbiter-prefix comes first.
	if start < 0 {
		return ""
	}
	switch key := string(fullKey[start:]); {
	case strings.HasPrefix(key, tablePrefix+"policy/"):
		return "change a policy"
	case coordinator:
	case strings.HasPrefix(key, ownPrefix):
		if !isHandoverStep(fullKey, value, given) {
			return forceFailover
		}
	case hasAnyPrefix(key, reservedTables), !hasAnyPrefix(key, operatorKeys):
		return fmt.Sprintf("change %.100q", strings.TrimPrefix(key, Prefix))
	case bytes.Contains(value, []byte(`"kind":"failover"`)): // Otherwise an operation would start that cannot take its slots.
		return forceFailover
	}
	return ""
}

// isHandoverStep reports whether a new owner drains a slot, undoes that, or completes a move that the owning region has sealed.
// The transaction's own comparison proves what the previous owner is.
func isHandoverStep(key, value []byte, given []*pb.Compare) bool {
	i := slices.IndexFunc(given, func(c *pb.Compare) bool {
		return bytes.Equal(c.GetKey(), key) && len(c.GetRangeEnd()) == 0 && c.GetTarget() == pb.Compare_VALUE && c.GetResult() == pb.Compare_EQUAL
	})
	var from, to slot.Owner
	if i < 0 || DecodeOwner(given[i].GetValue(), &from) != nil || DecodeOwner(value, &to) != nil {
		return false
	}
	planned := from.Strict == to.Strict && from.Lost == 0 && to.Lost == 0 && (to.Status == slot.Active || to.Status == slot.Draining)
	return planned && (to.Region == from.Region || from.Status == slot.Sealed && to.Region == from.To)
}

func hasAnyPrefix(text string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}
