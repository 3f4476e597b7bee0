package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/simulator"
)

var simulatedAccounts = map[string]channel.Kind{"card": channel.Card, "card-backup": channel.Card, "wechat": channel.WeChat, "alipay": channel.Alipay}

type simulateCmd struct {
	Dir     string   `help:"Directory for the channels files, mappings and keys. Files from an earlier run are replaced." required:"" type:"path" placeholder:"DIR"`
	Service []string `help:"Loopback URL of the payment service in each region. It receives the callbacks." required:"" placeholder:"URL"`
	Lose    float64  `help:"Probability that a request, response or callback is lost." default:"0"`
	Repeat  float64  `help:"Probability that a message is repeated." default:"0"`
	Answer  []string `help:"Answer an operation (start, capture, close or refund) for an amount in minor units with a provider's code, as in card:refund:1300=85." placeholder:"ACCOUNT:OPERATION:AMOUNT=CODE"`
	Seed    uint64   `help:"Seed for the faults." default:"1"`
}

// Validate requires probabilities.
func (c *simulateCmd) Validate() error {
	for flag, p := range map[string]float64{"--lose": c.Lose, "--repeat": c.Repeat} {
		if valid := p >= 0 && p <= 1; !valid {
			return fmt.Errorf("%s is %v; give a probability between 0 and 1", flag, p)
		}
	}
	return nil
}

// Run simulates until ctx ends.
func (c *simulateCmd) Run(ctx context.Context, out io.Writer) (err error) {
	sim, err := simulator.Start(simulator.Config{Dir: c.Dir, Accounts: simulatedAccounts, Seed: c.Seed})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, sim.Close()) }()
	for _, rule := range c.Answer {
		if err := sim.Answer(rule); err != nil {
			return fmt.Errorf("--answer: %w", err)
		}
	}
	var report strings.Builder
	for _, name := range slices.Sorted(maps.Keys(simulatedAccounts)) {
		sim.SetFaults(name, simulator.Faults{LoseRequests: c.Lose, LoseResponses: c.Lose, LoseCallbacks: c.Lose, Repeat: c.Repeat})
		path := filepath.Join(c.Dir, "recon-"+name+".yaml")
		if err := sim.WriteMapping(name, path); err != nil {
			return err
		}
		fmt.Fprintf(&report, "wrote %s (reconciliation mapping)\n", path)
	}
	for i, service := range c.Service {
		path := filepath.Join(c.Dir, "channels.yaml")
		if i > 0 {
			path = filepath.Join(c.Dir, fmt.Sprintf("channels-%d.yaml", i+1))
		}
		if err := sim.WriteChannels(path, service); err != nil {
			return fmt.Errorf("--service: %w", err)
		}
		fmt.Fprintf(&report, "wrote %s (callbacks go to %s)\n", path, service)
	}
	if _, err := fmt.Fprintf(out, "%sready; orders are kept in memory until this process stops\n", report.String()); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}
