package payments

import (
	"testing"
	"time"
)

const inMiniProgram = `{"order_no":"mini","method":"wechat","amount":500,"currency":"CNY","openid":"oUpF8u_M-2"}`

func TestAMiniProgramGetsItsArgumentsUntilItHasPaid(t *testing.T) {
	f := newJoined(t)
	f.want(pay, card("1", 100, `,"openid":"o1"`), 400, "openid")
	first := f.want(pay, inMiniProgram, 202, `"package":"prepay_id=`)
	equal(t, "a repeat's arguments", f.want(pay, inMiniProgram, 202, "").PayParams, first.PayParams)
	f.want(pay, wallet("mini"), 409, "duplicate_order")
	f.scan(first.Attempts[0].OrderID)
	f.after(time.Minute)
	equal(t, "a paid payment's package", f.want(pay, inMiniProgram, 200, "paid").PayParams.Package, "")
}
