package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/keyfiles"
	"github.com/lockstep-tx/lockstep/participants/participanttest"
)

type checkCmd struct {
	URL       string        `help:"Address of the branch; its operations are called at URL/try, URL/confirm and URL/cancel. Over gRPC: HOST:PORT/Service, with the methods Try, Confirm and Cancel." `
	Try       string        `help:"Address of the try, if the three operations do not share one URL."`
	Confirm   string        `help:"Address of the confirm."`
	Cancel    string        `help:"Address of the cancel."`
	Payload   string        `help:"Payload of every call. Its try must succeed at least 30 times. The check changes real balances, so use test accounts." default:"{}"`
	Refused   string        `help:"Payload of a try that must be refused, such as an overdraft. Without it, refusals are not checked." placeholder:"JSON"`
	StateURL  string        `help:"URL whose GET returns all balances that the branch changes: {\"balances\":{\"name\":minor}}. Without it, balances are not checked."`
	RegionURL string        `help:"Base URL of a replicated participant's /lockstep/… routes. Without it, replication is not checked."`
	NoDebit   bool          `help:"With --region-url: set this if the try debits no account, so that it may succeed under the at-risk policy block."`
	Unfenced  bool          `help:"Skip the epoch checks, for a participant that does not check epochs, such as one on DTM's SDK."`
	Timeout   time.Duration `help:"Timeout of one call." default:"10s"`
	CA        string        `name:"ca" help:"CAs that sign the participant's certificate, for https:// and grpcs:// addresses." placeholder:"FILE"`
	Cert      string        `help:"A certificate that the participant accepts as a coordinator's. With it, authentication is checked too." placeholder:"FILE" and:"pair"`
	Key       string        `help:"Key of --cert." placeholder:"FILE" and:"pair"`
	OtherCert string        `help:"A viewer's or an application's certificate from the same CA. It must not pass as a coordinator's." placeholder:"FILE" and:"other"`
	OtherKey  string        `help:"Key of --other-cert." placeholder:"FILE" and:"other"`

	ResetFences bool `help:"Check nothing, and reset the fences that an earlier check with --region-url has left. Only for a participant that no multi-region deployment has used."`
}

// Validate wants the addresses in one of their two forms.
func (c *checkCmd) Validate() error {
	if c.ResetFences {
		if c.RegionURL == "" {
			return errors.New("--reset-fences requires --region-url")
		}
		return nil
	}
	apart := c.Try != "" && c.Confirm != "" && c.Cancel != ""
	if none := c.Try == "" && c.Confirm == "" && c.Cancel == ""; (c.URL != "") == apart || (!apart && !none) {
		return errors.New("give --url http://HOST:PORT/BRANCH, or --try, --confirm and --cancel")
	}
	if c.OtherCert != "" && c.Cert == "" {
		return errors.New("--other-cert requires --cert")
	}
	return nil
}

func (c *checkCmd) loadCertificates(target *participanttest.Target, log *slog.Logger) error {
	config, err := keyfiles.Client(c.CA, "", "", log)
	if err != nil {
		return fmt.Errorf("--ca: %w", err)
	}
	target.RootCAs = config().RootCAs
	load := func(cert, key string, into **tls.Certificate) error {
		if cert == "" {
			return nil
		}
		pair, err := keyfiles.Pair(cert, key, log)
		if err == nil {
			*into = pair.Get()
		}
		return err
	}
	return errors.Join(load(c.Cert, c.Key, &target.Certificate), load(c.OtherCert, c.OtherKey, &target.OtherCertificate))
}

// exitError ends the program with a code of its own; what is to be said was said.
type exitError int

func (e exitError) Error() string { return fmt.Sprintf("exit %d", int(e)) }

// exitNotChecked says that nothing failed and that not everything was checked.
const exitNotChecked = 3

// Run checks a participant and prints the report. It exits with 0 when all holds, 1 when something does not, 2 when
// nothing could be checked, 3 when nothing failed but not everything was checked.
func (c *checkCmd) Run(ctx context.Context, out io.Writer, log *slog.Logger) error {
	target := participanttest.Target{
		Try: c.Try, Confirm: c.Confirm, Cancel: c.Cancel, Payload: []byte(c.Payload), Refused: []byte(c.Refused), StateURL: c.StateURL, RegionURL: c.RegionURL, NoDebit: c.NoDebit, Unfenced: c.Unfenced, Timeout: c.Timeout,
	}
	if c.URL != "" {
		base := strings.TrimSuffix(c.URL, "/")
		target.Try, target.Confirm, target.Cancel = base+"/try", base+"/confirm", base+"/cancel"
		if !strings.Contains(base, "://") || strings.HasPrefix(base, "grpcs://") {
			target.Try, target.Confirm, target.Cancel = base+"/Try", base+"/Confirm", base+"/Cancel"
		}
	}
	if err := c.loadCertificates(&target, log); err != nil {
		return errors.Join(err, exitError(2))
	}
	if c.ResetFences {
		n, err := participanttest.ResetFences(ctx, target)
		if err == nil {
			fmt.Fprintf(out, "slots reset: %d\n", n)
		}
		return err
	}
	r, err := participanttest.Check(ctx, target)
	if r != nil {
		if c.Cert == "" {
			fmt.Fprint(out, "Note: authentication is checked only with --cert and --key. This participant accepted calls without a certificate.\n\n")
		}
		r.Write(out)
	}
	switch {
	case err != nil:
		return errors.Join(fmt.Errorf("the participant could not be checked: %w", err), exitError(2))
	case r.Count(participanttest.Fail) > 0:
		return exitError(1)
	case r.Count(participanttest.NotChecked) > 0:
		return exitError(exitNotChecked)
	}
	return nil
}
