package wechat

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// miniProgramOutages can mean that only JSAPI is not set up for the account. They must not stop its QR codes.
var miniProgramOutages = []string{"APPID_MCHID_NOT_MATCH", "NO_AUTH"}

// maxPrepayID bounds what a payment stores.
const maxPrepayID = 128

// awaitMiniProgram signs the arguments with which a mini program asks its user to pay a pre-order.
func (a *Adapter) awaitMiniProgram(prepayID string) (_ channel.Result, err error) {
	if prepayID == "" || len(prepayID) > maxPrepayID {
		return channel.Result{}, errors.New("the WeChat Pay response has no valid prepay_id")
	}
	p := channel.PayParams{
		AppID: a.config.MiniProgramAppID, TimeStamp: strconv.FormatInt(time.Now().Unix(), 10), Nonce: rand.Text(), Package: "prepay_id=" + prepayID, SignType: "RSA",
	}
	if p.PaySign, err = wire.Sign(a.config.PrivateKey, p.AppID+"\n"+p.TimeStamp+"\n"+p.Nonce+"\n"+p.Package+"\n"); err != nil {
		return channel.Result{}, fmt.Errorf("signing the mini program's arguments: %w", err)
	}
	return channel.Result{State: channel.AwaitingPayer, PayParams: p}, nil
}
