// Package batchpb is the native batch protocol (batch.proto): its generated code, which `make proto` makes anew, and the names
// that both sides use.
package batchpb

const (
	// Path takes native batches over HTTP, unless the offer names another one.
	Path = "/lockstep/v1/batch"
	// Method takes them over gRPC.
	Method = "/lockstep.participant.v1.Participant/Batch"
	// QueryMethod answers messages' check-backs over gRPC.
	QueryMethod = "/lockstep.participant.v1.Participant/QueryPrepared"
	// RouteMethod carries a request to one of the HTTP routes that check and recover a database. Its messages are the two bodies.
	// The metadata RouteKey has the request's method and path, and the trailer StatusKey has the response's status.
	RouteMethod = "/lockstep.participant.v1.Participant/Route"
	RouteKey    = "lockstep-route"
	StatusKey   = "lockstep-status"
	// OfferHeader in an answer to a single call says where batches are taken (HTTP header; in lower case as gRPC header
	// metadata).
	OfferHeader = "Lockstep-Batch"
	// ContentType is that of a batch and its reply over HTTP.
	ContentType = "application/protobuf"
)

// CallHeader marks a single branch call over HTTPS. It holds the call's gid, branch_id, op and trans_type as a query string.
// An application chooses a branch's URL, but cannot change this header.
const CallHeader = "Lockstep-Call"
