package iso8583

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
)

// This file interprets response codes. Networks keep adding refusals, so every code that is not listed here is one.

const (
	alreadyCaptured   = "21"
	originalNotFound  = "25"
	noReasonToDecline = "85"
	duplicate         = "94"
)

var (
	approvals = strings.Fields("00 08 11 16")
	// partial approves less than the amount. 85 only verifies a card, except that it approves a refund.
	partial = strings.Fields("10 32 85 87")
	// malfunctions leave open whether the request took effect.
	malfunctions = strings.Fields("06 09 20 22 68 96")
	// interruptions mean that this request was not processed. An earlier copy may have been.
	interruptions = strings.Fields("19 28 90 91 92")
	// repeats refer to an earlier request without giving its result.
	repeats = strings.Fields("21 26 94")
	// outages and unroutable refuse an authorization that another acquirer may accept. Only outages affect other cards.
	outages    = strings.Fields("03 30 40 58 90 91")
	unroutable = strings.Fields("19 28 31 92")
)

// unknownOutcome implements channel.CodeError.
type unknownOutcome struct{ kind, code string }

func (e unknownOutcome) ChannelCode() string { return e.code }

func (e unknownOutcome) Error() string {
	return fmt.Sprintf("the %s response has code %q, which leaves the outcome unknown", e.kind, e.code)
}

func (m Message) has(codes []string) bool { return slices.Contains(codes, m.Code) }

func (m Message) malfunctioned() bool {
	return len(strings.TrimSpace(m.Code)) < 2 || m.has(malfunctions)
}

// differsFrom reports whether a response names another amount or currency than its request. A host need not echo them.
func (m Message) differsFrom(request Message) bool {
	return cmp.Or(m.Amount, request.Amount) != request.Amount || cmp.Or(m.Currency, request.Currency) != request.Currency
}

func authorizationResult(request, reply Message) (channel.Result, error) {
	result := channel.Result{State: channel.Declined, Code: reply.Code}
	switch {
	case reply.malfunctioned(), reply.Code == duplicate:
		return channel.Result{}, unknownOutcome{reply.Type, reply.Code}
	case reply.has(partial), reply.has(approvals) && reply.differsFrom(request):
		result.State = channel.PartlyAuthorized
		result.Reference = reply.Reference
		result.Approval = reply.Approval
	case reply.has(approvals):
		result = channel.Result{State: channel.Authorized, Reference: reply.Reference, Approval: reply.Approval}
	case reply.has(outages), reply.has(unroutable):
		result.State = channel.Unavailable
		result.OrderSpecific = reply.has(unroutable)
	}
	return result, nil
}

// financialResult interprets the response to a capture or refund. success is the state for an approval.
func financialResult(success channel.State, request, reply Message, amount int64, currency string) (channel.Result, error) {
	switch {
	case reply.has(approvals), reply.Code == noReasonToDecline && success == channel.Refunded, reply.Code == duplicate && reply.Booked != "":
		return booked(success, request, reply, amount, currency), nil
	case reply.malfunctioned(), reply.has(interruptions):
		return channel.Result{}, unknownOutcome{reply.Type, reply.Code}
	case reply.has(partial), reply.has(repeats):
		return channel.Result{State: channel.Undetermined, Code: reply.Code}, nil
	}
	return channel.Result{State: channel.Declined, Code: reply.Code}, nil
}

// reversalResult closes an abandoned order that the host does not know, or has reversed before. A delayed authorization could
// still hold money until it expires, but only a capture collects it. For any other order, the cause could be a successful capture.
func reversalResult(reply Message, abandoned bool) (channel.Result, error) {
	switch {
	case reply.has(approvals), abandoned && (reply.Code == originalNotFound || reply.has(repeats)):
		return channel.Result{State: channel.Closed, Reference: reply.Reference}, nil
	case reply.malfunctioned(), reply.has(interruptions):
		return channel.Result{}, unknownOutcome{reply.Type, reply.Code}
	}
	return channel.Result{State: channel.Undetermined, Code: reply.Code}, nil
}

func booked(state channel.State, request, reply Message, amount int64, currency string) channel.Result {
	if reply.differsFrom(request) {
		return channel.Result{State: channel.Undetermined, Code: "other_amount"}
	}
	at, err := time.Parse(BookedLayout, reply.Booked)
	if err != nil && !reply.has(approvals) && reply.Code != noReasonToDecline { // Only the booking time would prove the result.
		return channel.Result{State: channel.Undetermined, Code: reply.Code}
	}
	// Field 63 is private, so an approval stands even if the host uses that field otherwise. Its time is then zero.
	return channel.Result{State: state, Reference: reply.Reference, Amount: amount, Currency: currency, Time: at}
}
