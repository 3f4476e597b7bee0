package channel_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/simulator"
)

func (f *fixture) miniProgramOrder(id string) channel.Order {
	o := f.order(id)
	o.OpenID = "oUpF8uMuAJO_M2pxb1Q9zNjWeS6o"
	return o
}

func (f *fixture) requestPayment(params any, status int) {
	f.Helper()
	body, err := json.Marshal(params)
	f.ok(err)
	response, err := http.Post(f.settings()["address"]+"/request-payment", "application/json", bytes.NewReader(body))
	f.ok(err)
	f.ok(response.Body.Close())
	if response.StatusCode != status {
		f.Fatalf("paying with %s gave %s, want %d", body, response.Status, status)
	}
}

func TestAMiniProgramPays(t *testing.T) {
	forKinds(t, []channel.Kind{channel.WeChat}, func(f *fixture) {
		f.west = f.with("mini_program_app_id", simulator.MiniProgramAppID)
		o := f.miniProgramOrder("o1")
		params := f.want(channel.AwaitingPayer)(f.west.Start(f.Context(), o)).PayParams
		altered := params
		altered.TimeStamp += "0"
		f.requestPayment(altered, http.StatusBadRequest)
		f.requestPayment(params, http.StatusOK)
		paid, c := f.want(channel.Paid)(f.west.Query(f.Context(), o)), f.callback()
		if notice, err := f.west.Callback(c.header, c.body); err != nil || notice.Result != paid || params.AppID != simulator.MiniProgramAppID {
			f.Errorf("the callback for app %s gave %+v, %v", params.AppID, notice, err)
		}
		f.want(channel.Refunded)(f.refund(o, "r1", 1))
		if bill, err := f.west.Statement(f.Context(), "2026-03-14"); err != nil || !bytes.Contains(bill.Data, []byte("JSAPI")) {
			f.Errorf("the bill is %s, %v", bill.Data, err)
		}

		late := f.start(f.miniProgramOrder("o2")).PayParams
		f.want(channel.Closed)(f.west.Close(f.Context(), f.miniProgramOrder("o2")))
		f.requestPayment(late, http.StatusConflict)

		if !f.want(channel.Unavailable)(f.with("mini_program_app_id", "unbound").Start(f.Context(), f.miniProgramOrder("o3"))).OrderSpecific {
			f.Error("a mini program that is not set up would stop the account's QR codes")
		}
	})
}
