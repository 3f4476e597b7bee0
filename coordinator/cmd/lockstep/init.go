package main

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/internal/evaluation"
)

type initCmd struct {
	Dir        string   `arg:"" default:"." help:"Directory for the files. No file is overwritten."`
	Admin      string   `help:"Name in the admin's certificate and token." default:"admin"`
	Operator   []string `help:"Also create a certificate with the operator role." placeholder:"NAME"`
	PortOffset int      `help:"Add this to every port." placeholder:"N"`
}

// Run writes the files and prints the commands that start the deployment.
func (c *initCmd) Run(e *env) error {
	o := evaluation.Options{Dir: c.Dir, Admin: c.Admin, Operators: c.Operator, PortOffset: c.PortOffset}
	if err := o.Check(); err != nil {
		return usageError{err}
	}
	if err := evaluation.Write(o); err != nil {
		return err
	}
	_, err := fmt.Fprintf(e.out, `Wrote the certificates, keys and configuration of the regions east and west. Start them:

  cd %s
  lockstep arbiter --name a --data-dir arbiter --client %s --peer %[3]s --cluster a=%[3]s \
    --tls-cert arbiter.crt --tls-key arbiter.key --tls-ca ca.crt --tls-member-names arbiter --tls-coordinator-names lockstep --strict-access 2>arbiter.log &
  lockstep region init --context regions.yaml
  lockstep broker --data-dir east/broker --listen %s 2>>east.log &
  lockstep broker --data-dir west/broker --listen %s 2>>west.log &
  lockstep serve --config east.yaml --regions-file coordinator-regions.yaml 2>>east.log &
  lockstep serve --config west.yaml --regions-file coordinator-regions.yaml 2>>west.log &

Then trust ca.crt, and sign in at https://%s/console/ with token.txt. docs/two-regions.md adds a payment service.
`, shellQuote(c.Dir), o.Address(36780), o.Address(36781), o.Address(36792), o.Address(37792), o.Address(36788))
	return err
}
