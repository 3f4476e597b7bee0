package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

type regionDivergenceCmd struct {
	List   divergenceListCmd   `cmd:"" default:"withargs" help:"List the transactions whose outcome differs between a failed region and the new owner. With --settle, settle them."`
	Settle divergenceSettleCmd `cmd:"" help:"Record that you settled a transaction by hand. This posts nothing: prefer --settle."`
}

type divergenceListCmd struct {
	contextFile
	Output string `help:"Output format: table or json." enum:"table,json" default:"table" short:"o"`
	Settle bool   `help:"Commit each transaction that any region committed: post its missing branches in every region, verify them, and wait for recovery to complete. Safe to repeat."`
	dryRun
	Reason string        `help:"Reason for the audit log, such as a ticket. Required with --settle." placeholder:"TEXT"`
	Gid    []string      `help:"Settle only this transaction, and do not wait for recovery. Repeatable." sep:"none" placeholder:"GID"`
	Wait   time.Duration `help:"How long --settle keeps trying without progress." default:"1m"`
}

// Validate rejects flags that would be ignored.
func (c *divergenceListCmd) Validate() error {
	switch {
	case !c.Settle && (c.DryRun || c.Reason != "" || len(c.Gid) > 0):
		return errors.New("--dry-run, --reason and --gid require --settle")
	case c.Settle && !c.DryRun && strings.TrimSpace(c.Reason) == "", len(c.Reason) > 500:
		return errors.New("--settle requires a --reason of 1 to 500 bytes")
	case slices.Contains(c.Gid, ""):
		return errors.New("--gid must not be empty")
	}
	return nil
}

// Run lists.
func (c *divergenceListCmd) Run(e *env) error {
	if c.Settle {
		return c.with(e, c.settle)
	}
	return c.reading(e, c.run)
}

func (c *divergenceListCmd) run(e *env, o *opened) error {
	all, err := o.read.Divergences(e.ctx)
	if err != nil {
		return err
	}
	if c.Output == "json" {
		type withCommand struct {
			*control.Divergent
			Next string `json:"next,omitempty"`
		}
		out := struct {
			Transactions []withCommand `json:"transactions"`
			Unheard      []string      `json:"unheard,omitempty"`
		}{[]withCommand{}, all.Unheard}
		for _, d := range all.Transactions {
			out.Transactions = append(out.Transactions, withCommand{d, c.command(o, d.Action)})
		}
		return json.NewEncoder(e.out).Encode(out)
	}
	for _, d := range all.Transactions {
		fmt.Fprintf(e.out, "%s  slot %d: %s says %s, %s says %s\n", shown(shellQuote(d.Gid)), d.Slot, d.Origin, d.Theirs, d.Owner, d.Ours)
		for _, line := range d.Book {
			fmt.Fprintf(e.out, "    %s\n", shown(line))
		}
		if len(d.Unsaid) > 0 {
			fmt.Fprintf(e.out, "    the participants did not report the effects of branches %s: check their ledgers\n", shown(strings.Join(d.Unsaid, ", ")))
		}
	}
	for _, text := range all.Unheard {
		fmt.Fprintln(e.out, shown(text))
	}
	if len(all.Transactions) == 0 {
		fmt.Fprintln(e.out, "no reachable region disagrees with a transaction's owner")
		return nil
	}
	next(e.out, "lockstep region divergence --settle --dry-run "+c.here())
	return nil
}

type divergenceSettleCmd struct {
	contextFile
	dryRun
	Gid  string `arg:"" help:"The transaction's gid."`
	Text string `help:"How the transaction was settled, for the audit log." required:"" placeholder:"TEXT"`
}

// Run notes the settlement in every region that has an event of the transaction.
func (c *divergenceSettleCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *divergenceSettleCmd) run(e *env, o *opened) error {
	regions, err := o.Recovery().MarkSettled(e.ctx, actor(c.Who), c.Gid, c.Text, c.DryRun)
	if err != nil {
		return err
	}
	if c.DryRun {
		fmt.Fprintf(e.out, "%s would be noted as settled in %s; nothing was written\n", shellQuote(c.Gid), strings.Join(regions, ", "))
		next(e.out, "lockstep region divergence settle "+shellQuote(c.Gid)+" "+flagOf("text", c.Text)+whoFlag(c.Who)+" "+c.here())
		return nil
	}
	fmt.Fprintf(e.out, "%s is noted as settled in %s\n", shellQuote(c.Gid), strings.Join(regions, ", "))
	next(e.out, "lockstep region status "+c.here())
	return nil
}
