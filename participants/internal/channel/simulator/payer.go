package simulator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
	"github.com/lockstep-tx/lockstep/region/delay"
)

const payPath = "/pay/"

// callbackDelays are the pauses before each attempt to deliver a callback.
var callbackDelays = []time.Duration{0, 50 * time.Millisecond, 250 * time.Millisecond, time.Second, 5 * time.Second}

// Pay scans and pays an order. It returns before the callback is delivered. Paying a paid order changes nothing.
func (s *Simulator) Pay(ctx context.Context, payURL string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, a := range s.accounts {
		if id, ok := strings.CutPrefix(payURL, a.url+payPath); ok {
			return a.scan(id, true)
		}
	}
	return fmt.Errorf("%.200q is not a pay URL of this simulator", payURL)
}

// servePayer scans an order on GET, and also pays it on POST.
func (a *account) servePayer(w http.ResponseWriter, r *http.Request) {
	pay := r.Method == http.MethodPost
	if err := a.scan(r.PathValue("order"), pay); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	answer := "scanned; send POST to this URL to pay\n"
	if pay {
		answer = "paid\n"
	}
	_, _ = w.Write([]byte(answer)) // the payment does not depend on the payer reading this
}

func (a *account) scan(id string, pay bool) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	o := a.order(id)
	switch {
	case a.ctx.Err() != nil:
		return errors.New("the simulator is closed")
	case o == nil || a.kind == channel.Card:
		return fmt.Errorf("there is no pre-order %.40q", id)
	case o.state == channel.Closed:
		return fmt.Errorf("order %s is closed or expired", id)
	}
	if o.scanned = true; pay && o.state == channel.AwaitingPayer {
		a.collect(o)
		paid := *o
		a.tasks.Go(func() { a.notify(paid) })
	}
	return nil
}

// notify sends the callback until the merchant acknowledges it or the attempts run out.
func (a *account) notify(o order) {
	var err error
	for _, pause := range callbackDelays {
		if !delay.Wait(a.ctx, pause) {
			return
		}
		if a.inject(LostCallback) {
			continue
		}
		if err = a.deliver(o); a.inject(RepeatedCallback) {
			err = a.deliver(o)
		}
		if err == nil {
			return
		}
	}
	if err != nil && a.ctx.Err() == nil {
		slog.Warn("simulated callback was not acknowledged", "account", a.name, "order", o.id, "error", err)
	}
}

func (a *account) deliver(o order) error {
	build := a.wechatCallback
	if a.kind == channel.Alipay {
		build = a.alipayCallback
	}
	header, body, err := build(o)
	if err != nil {
		a.report(err)
		return err
	}
	resp, err := a.client.Call(a.ctx, http.MethodPost, o.notifyURL, header, string(body))
	if err == nil && (resp.Status/100 != 2 || a.kind == channel.Alipay && string(resp.Body) != "success") {
		err = fmt.Errorf("HTTP status %d: %.200q", resp.Status, resp.Body)
	}
	return err
}

func checkNotifyURL(address string) error {
	if u, err := wire.ParseURL(address); err != nil || !wire.IsLoopback(u) {
		return fmt.Errorf("%.100q is not a loopback URL, such as http://127.0.0.1:8080; the simulator sends callbacks nowhere else", address)
	}
	return nil
}
