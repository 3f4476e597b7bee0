package main

import (
	"errors"
	"log/slog"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/rights"
)

// rightsFlags give callers parts of the payment service's private API.
type rightsFlags struct {
	Pay       []string `name:"allow-pay" help:"Callers that may pay, refund, transfer, keep stock and open empty buyers, named as in --allow-coordinator." placeholder:"NAME"`
	Read      []string `name:"allow-read" help:"Callers that may read payments, books, reports, settings and the audit trail." placeholder:"NAME"`
	Money     []string `name:"allow-money" help:"Callers that may deposit, withdraw, adjust, hold and settle." placeholder:"NAME"`
	Configure []string `name:"allow-configure" help:"Callers that may change the settings and merchants." placeholder:"NAME"`
	Tokens    string   `help:"A coordinator's tokens file. The four flags above then also match a bearer token by its name, or by its role as OU=ROLE." placeholder:"FILE"`
}

func (f *rightsFlags) isSet() bool { return len(f.Pay)+len(f.Read)+len(f.Money)+len(f.Configure) > 0 }

func (f *rightsFlags) validate(listener *listenerFlags) error {
	switch {
	case f.isSet() && listener.Cert == "":
		return errors.New("--allow-pay, --allow-read, --allow-money and --allow-configure require --tls-cert")
	case f.Tokens != "" && !f.isSet():
		return errors.New("--tokens requires --allow-pay, --allow-read, --allow-money or --allow-configure")
	}
	return nil
}

// load loads a listener that applies the rights.
func (f *rightsFlags) load(listener *listenerFlags, log *slog.Logger) error {
	if len(listener.Clients) > 0 {
		log.Warn("--allow-client lets these certificates create money and change settings; replace it with --allow-pay, --allow-read, --allow-money and --allow-configure",
			"names", listener.Clients)
	}
	if f.isSet() {
		policy, err := rights.New(rights.Grants{rights.Pay: f.Pay, rights.Read: f.Read, rights.Money: f.Money, rights.Configure: f.Configure}, f.Tokens, log)
		if err != nil {
			return err
		}
		listener.admit = policy.Admit
	}
	return listener.load(log)
}
