package wire

import (
	"errors"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
)

// UnsignedRefusal is a wallet's error response without a signature. Wallets send one if they cannot identify the merchant.
// It may be forged, so it can end only an order whose QR code is never shown.
type UnsignedRefusal struct {
	Code string
	Err  error
}

func (r *UnsignedRefusal) Error() string { return r.Err.Error() }

// IsUnsignedRefusal reports whether err is one.
func IsUnsignedRefusal(err error) bool {
	_, is := errors.AsType[*UnsignedRefusal](err)
	return is
}

// PreOrderCodes sorts a wallet's refusals of a pre-order. A code in no list declines the order.
type PreOrderCodes struct {
	// Unknown leave open whether the order exists.
	Unknown []string
	// Outages affect the whole account. Limits affect one order, which another account may accept.
	Outages, Limits []string
}

// Result interprets a verified refusal. It returns refusal itself if the outcome is unknown.
func (c PreOrderCodes) Result(refusal channel.CodeError) (channel.Result, error) {
	code := refusal.ChannelCode()
	switch {
	case code == "", slices.Contains(c.Unknown, code):
		return channel.Result{}, refusal
	case slices.Contains(c.Outages, code):
		return channel.Result{State: channel.Unavailable, Code: code}, nil
	case slices.Contains(c.Limits, code):
		return channel.Result{State: channel.Unavailable, Code: code, OrderSpecific: true}, nil
	}
	return channel.Result{State: channel.Declined, Code: code}, nil
}
