package payment

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/channels"
)

// ChannelState is an external channel's answer about a payment.
type ChannelState string

// The channel's answers.
const (
	ChannelPaid    ChannelState = "paid"
	ChannelPending ChannelState = "pending"
	// ChannelUnpaid means that the channel does not know the order, or ended it without collecting.
	ChannelUnpaid ChannelState = "unpaid"
)

// QueryChannel asks an account in a channels file about an order. It changes nothing.
// The error wraps errors.ErrUnsupported if the account's protocol has no query.
func QueryChannel(ctx context.Context, channelsFile, account, order string) (_ ChannelState, err error) {
	set, err := channels.Load(channelsFile)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	adapter := set.Channels[account]
	if adapter == nil {
		return "", fmt.Errorf("%s has no account %q", channelsFile, account)
	}
	result, err := adapter.Query(ctx, channel.Order{ID: order})
	if err != nil {
		return "", fmt.Errorf("querying %s: %w", account, err)
	}
	switch {
	case result.State == channel.Paid, result.State == channel.Refunded, result.Code == channel.CodeRefundedByClose:
		return ChannelPaid, nil
	case result.State == channel.Absent, result.State == channel.Closed, result.State == channel.Declined:
		return ChannelUnpaid, nil
	}
	return ChannelPending, nil
}
