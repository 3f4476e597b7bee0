package alipay

import (
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// businessFailure is the code of a rejection by the trade system. With any other, the gateway did not pass the request on.
const businessFailure = "40004"

var (
	// systemErrors has both spellings in Alipay's specification.
	systemErrors = strings.Fields("ACQ.SYSTEM_ERROR AQC.SYSTEM_ERROR aop.ACQ.SYSTEM_ERROR")

	preOrderCodes = wire.PreOrderCodes{
		Unknown: append(strings.Fields("ACQ.CONTEXT_INCONSISTENT ACQ.TRADE_HAS_SUCCESS"), systemErrors...),
		Outages: strings.Fields(`ACQ.ACCESS_FORBIDDEN ACQ.BEYOND_PAY_RESTRICTION ACQ.BEYOND_PER_RECEIPT_DAY_RESTRICTION
			ACQ.BEYOND_PER_RECEIPT_RESTRICTION ACQ.INVALID_RECEIVE_ACCOUNT ACQ.MERCHANT_PERM_RECEIPT_DAY_LIMIT
			ACQ.MERCHANT_PERM_RECEIPT_SUSPEND_LIMIT ACQ.MERCHANT_STATUS_NOT_NORMAL ACQ.PARTNER_ERROR ACQ.SELLER_BEEN_BLOCKED ACQ.SELLER_NOT_EXIST`),
		Limits: strings.Fields(`ACQ.APPLY_PC_MERCHANT_CODE_ERROR ACQ.BEYOND_PER_RECEIPT_SINGLE_RESTRICTION ACQ.INVALID_PARAMETER
			ACQ.MERCHANT_PERM_RECEIPT_SINGLE_LIMIT ACQ.TOTAL_FEE_EXCEED`),
	}

	// temporary codes refuse a refund or cancellation that can succeed later, such as when the merchant's balance allows it.
	temporary = append(strings.Fields("ACQ.REFUND_CHARGE_ERROR ACQ.SELLER_BALANCE_NOT_ENOUGH"), systemErrors...)
	// cancelRefusals mean that the trade can never be cancelled.
	cancelRefusals = strings.Fields("ACQ.CANCEL_NOT_ALLOWED ACQ.REASON_TRADE_REFUND_FEE_ERR ACQ.TRADE_CANCEL_TIME_OUT ACQ.TRADE_HAS_FINISHED")
)

// definiteRefusal returns the sub-code of a verified rejection that a repeat would get too, or "".
func definiteRefusal(err error) string {
	if r, ok := errors.AsType[*rejection](err); ok && r.code == businessFailure && !slices.Contains(temporary, r.subCode) {
		return r.subCode
	}
	return ""
}
