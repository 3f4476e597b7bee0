package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"

	"github.com/lockstep-tx/lockstep/coordinator/internal/ending"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

type txEndCmd struct {
	target
	Gid            string   `arg:"" help:"The transaction's gid."`
	Post           bool     `help:"Send the missing confirm or cancel, in every region. A debit without a hold must pass its try first." xor:"action"`
	Void           bool     `help:"Never send it, and compensate the posted branches in a new transaction. Aborts an undecided saga, and compensates its steps." xor:"action"`
	Branch         []string `help:"Only this branch. The default is every branch with a pending call." placeholder:"ID" sep:"none"`
	URL            string   `help:"With --post: the correct address of the call. At a replicated participant, the default follows from the branch's other addresses."`
	Compensation   string   `help:"With --void: a JSON file with the new transaction's branches, as in Execute. That of a transfer with two branches is derived." placeholder:"FILE" xor:"compensation"`
	NoCompensation bool     `help:"With --void: leave the posted branches as they are." xor:"compensation"`
	Unverified     bool     `help:"With --void: you have checked that the call has not run, at a participant that Lockstep cannot ask."`
	Reason         string   `help:"Reason for the audit log, such as a ticket. Required unless this is a dry run." placeholder:"TEXT"`
	DryRun         bool     `help:"Show what would be done, and change nothing."`
}

// Run ends one transaction. Without an action, it shows the transaction, and fails.
func (c *txEndCmd) Run(e *env) error {
	request := ending.Request{Action: ending.Post, Branches: c.Branch, URL: c.URL, NoCompensation: c.NoCompensation, Unverified: c.Unverified, DryRun: c.DryRun}
	switch {
	case c.Void:
		request.Action = ending.Void
	case !c.Post:
		if err := (&txShowCmd{c.target, c.Gid}).Run(e); err != nil {
			return err
		}
		return usageError{errors.New("nothing was changed; add --post to send the missing call, or --void to compensate the others. Both take --dry-run")}
	}
	if err := (reasonFlag{Reason: c.Reason}).check(); err != nil {
		return err
	}
	if c.Reason == "" && !c.DryRun {
		return usageError{errors.New("--reason is required")}
	}
	if c.Compensation != "" {
		var err error
		if request.Compensation, err = readCompensation(c.Compensation); err != nil {
			return usageError{fmt.Errorf("--compensation %s: %w", shown(c.Compensation), err)}
		}
	}
	if err := request.Validate(); err != nil {
		return usageError{err}
	}
	var result ending.Result
	if err := c.post(e, ending.Path, url.Values{"gid": {c.Gid}, "reason": {c.Reason}}, request, &result); err != nil {
		return err
	}
	if p := c.printer(e); p.json {
		return p.object(result)
	}
	if !c.DryRun {
		result.Steps = append(result.Steps, fmt.Sprintf("transaction %q has ended", c.Gid))
	}
	for _, step := range result.Steps {
		if _, err := fmt.Fprintln(e.out, shown(step)); err != nil {
			return err
		}
	}
	return nil
}

// readCompensation reads {"branches":[...]}.
func readCompensation(path string) ([]ending.Branch, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(file, txn.GlobalBytesMax+1))
	if err := errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	if len(text) > txn.GlobalBytesMax {
		return nil, fmt.Errorf("the file exceeds %d bytes", txn.GlobalBytesMax)
	}
	var transaction struct {
		Branches []ending.Branch `json:"branches"`
	}
	text = bytes.TrimPrefix(text, []byte("\uFEFF"))
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	switch err := decoder.Decode(&transaction); {
	case err != nil:
		return nil, fmt.Errorf(`it must be UTF-8 JSON of the form {"branches":[...]}: %w`, err)
	case len(bytes.TrimSpace(text[decoder.InputOffset():])) > 0:
		return nil, errors.New("text follows the JSON object")
	case len(transaction.Branches) == 0:
		return nil, errors.New("it has no branches")
	}
	return transaction.Branches, nil
}
