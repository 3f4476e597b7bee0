package protocol

import "strings"

// The operations of a branch, as they are spelled in calls, HTTP addresses and barrier rows.
const (
	OpTry        = "try"
	OpConfirm    = "confirm"
	OpCancel     = "cancel"
	OpAction     = "action"
	OpCompensate = "compensate"
	// OpApply posts a committed branch from its record, with or without a hold. It shares the confirm's barrier row.
	OpApply = "apply"
	// OpHold recreates the hold of a try that has succeeded. It shares the try's barrier row.
	OpHold = "hold"
)

// Sibling returns the address at which the SDK serves operation to, given the address of operation from of the same branch.
// It returns "" if address does not follow the SDK's naming. address may be absolute or a path, and keeps its query.
//
// Over gRPC, the operations are methods with a capital letter. Apply and hold exist only over HTTP.
func Sibling(address, from, to string) string {
	path, _, _ := strings.Cut(address, "?")
	if base, ok := strings.CutSuffix(path, "/"+from); ok {
		return base + "/" + to + address[len(path):]
	}
	if service, ok := strings.CutSuffix(address, "/"+method(from)); ok && to != OpApply && to != OpHold {
		return service + "/" + method(to)
	}
	return ""
}

// method returns the gRPC spelling of an operation.
func method(op string) string { return strings.ToUpper(op[:1]) + op[1:] }
