package simulator

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/iso8583"
)

// This file answers chosen requests with any code of their provider.

// trigger selects requests by their operation and amount.
type trigger struct {
	operation string
	amount    int64
}

var (
	answerPattern = regexp.MustCompile(`^([^:]+):(start|capture|close|refund):([1-9][0-9]{0,11})=([A-Za-z0-9._-]{2,64})$`)
	// effective codes are those with which the request still takes effect: approvals, and answers that hide one.
	effective = strings.Fields("00 08 10 11 16 32 68 85 87 94 96 ACQ.SYSTEM_ERROR BANK_ERROR SYSTEM_ERROR isp.unknow-error")

	wechatStatuses = map[string]int{
		"SIGN_ERROR": 401, "NO_AUTH": 403, "NOT_ENOUGH": 403, "OUT_TRADE_NO_USED": 403, "RULE_LIMIT": 403, "USER_ACCOUNT_ABNORMAL": 403,
		"ORDER_NOT_EXIST": 404, "RESOURCE_NOT_EXISTS": 404, "FREQUENCY_LIMITED": 429, "BANK_ERROR": 500, "SYSTEM_ERROR": 500,
	}
)

// Answer adds a rule of the form ACCOUNT:OPERATION:AMOUNT=CODE.
func (s *Simulator) Answer(rule string) error {
	match := answerPattern.FindStringSubmatch(rule)
	if match == nil {
		return fmt.Errorf("%.100q is not ACCOUNT:OPERATION:AMOUNT=CODE with the operation start, capture, close or refund", rule)
	}
	a, operation, code := s.accounts[match[1]], match[2], match[4]
	amount, err := strconv.ParseInt(match[3], 10, 64)
	switch {
	case err != nil:
		return fmt.Errorf("the amount in %q: %w", rule, err)
	case a == nil:
		return fmt.Errorf("no account is named %.64q", match[1])
	case a.kind == channel.Card && len(code) != 2:
		return fmt.Errorf("%q is not a card's code, which has two characters", code)
	case a.kind != channel.Card && operation == "capture":
		return fmt.Errorf("account %s has no capture", a.name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a.answers[trigger{operation, amount}] = code
	return nil
}

// chosenCode returns "" if no rule applies. A request without an amount has its order's.
func (a *account) chosenCode(operation, orderID string, amount int64) (code string, takesEffect bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if o := a.orders[orderID]; o != nil && amount == 0 {
		amount = o.amount
	}
	code = a.answers[trigger{operation, amount}]
	return code, code == "" || slices.Contains(effective, code)
}

func (a *account) cardAnswer(m iso8583.Message, run func() iso8583.Message) iso8583.Message {
	operation := map[string]string{iso8583.Authorization: "start", iso8583.Financial: "capture", iso8583.Void: "close", iso8583.ReversalAdvice: "close"}[m.Type]
	if m.Processing == iso8583.ProcessRefund {
		operation = "refund"
	}
	amount, err := strconv.ParseInt(m.Amount, 10, 64)
	if err != nil {
		return run() // It reports the format error.
	}
	code, takesEffect := a.chosenCode(operation, m.OrderID, amount)
	if !takesEffect {
		return m.Reply(code)
	}
	reply := run()
	if code != "" && reply.Code == "00" {
		reply.Code = code
		reply.Booked = ""
	}
	return reply
}

func (a *account) wechatAnswer(in wechatRequest, run func() (int, object)) (int, object) {
	operation := map[string]string{"native": "start", "jsapi": "start", "close": "close", "refunds": "refund"}[in.Pattern[strings.LastIndex(in.Pattern, "/")+1:]]
	code, takesEffect := a.chosenCode(operation, in.PathValue("order"), cmp.Or(in.Amount.Refund, in.Amount.Total))
	switch {
	case code == "":
		return run()
	case takesEffect:
		run()
	case operation == "refund" && (code == "CLOSED" || code == "ABNORMAL"):
		return http.StatusOK, object{"out_refund_no": in.RefundID, "out_trade_no": in.OrderID, "status": code, "amount": object{"refund": in.Amount.Refund}}
	}
	return wechatError(cmp.Or(wechatStatuses[code], http.StatusBadRequest), code)
}

func (a *account) alipayAnswer(method string, in alipayRequest, run func() object) object {
	operation := map[string]string{"alipay.trade.precreate": "start", "alipay.trade.cancel": "close", "alipay.trade.refund": "refund"}[method]
	amount, err := wire.ParseYuan(cmp.Or(in.RefundAmount, in.Total, "0.00"))
	if err != nil {
		return run() // It reports the invalid parameter.
	}
	code, takesEffect := a.chosenCode(operation, in.OrderID, amount)
	if code == "" {
		return run()
	}
	if takesEffect {
		run()
	}
	family, _, _ := strings.Cut(code, ".")
	return alipayError(cmp.Or(map[string]string{"isv": "40002", "isp": "20000", "aop": "20001"}[family], "40004"), code)
}
