package main

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"

	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/internal/pgload"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// generate has fill-payments fill east's participant, and writes its transactions into east's journal.
func (s *shop) generate(ctx context.Context) error {
	command := exec.CommandContext(ctx, s.deployment.Program("fill-payments"), "--db", s.east.DB,
		fmt.Sprint("--orders=", s.orders), fmt.Sprint("--merchants=", checkout.Merchants), fmt.Sprint("--price=", checkout.Price))
	command.Stderr = os.Stderr
	out, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		return fmt.Errorf("start fill-payments: %w", err)
	}
	journal := pgload.New(ctx, s.east.Journal)
	return errors.Join(fillJournal(journal, gob.NewDecoder(out)), out.Close(), journal.Close(), command.Wait())
}

func fillJournal(journal *pgload.Loader, transactions *gob.Decoder) error {
	record.SetFormat(record.CompressedFormat)
	east, west := &sample.Maker{Epoch: uint64(slot.Initial(1))}, &sample.Maker{Epoch: uint64(slot.Initial(2))}
	for {
		var tx struct {
			Gid      string
			Branches []client.Branch
			AtMillis int64
		}
		if err := transactions.Decode(&tx); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read the output of fill-payments: %w", err)
		}
		done, branches := txn.OpState{Status: txn.OpDone, Attempts: 1, DoneAt: tx.AtMillis}, make([]txn.Branch, len(tx.Branches))
		for i, b := range tx.Branches {
			branches[i] = txn.Branch{ID: txn.BranchID(b.ID), Try: b.Try, Confirm: b.Confirm, Cancel: b.Cancel, Account: b.Account, Payload: b.Payload, One: done, Two: done}
		}
		maker := west
		if inEast(slot.Of(tx.Gid)) {
			maker = east
		}
		r := maker.Row(sample.Payment{Gid: txn.Gid(tx.Gid), BegunAt: tx.AtMillis, Branches: branches})
		journal.Add("lockstep_journal", []any{[]byte(r.Gid), r.Slot, int(r.Mode), int(r.Phase), 1, r.BegunAt, r.DecidedAt, r.FinishedAt,
			int64(r.Decision.Seq), int64(r.DecisionEpoch), r.Decision.Chain[:], int64(r.Finish.Seq), int64(r.FinishEpoch), r.Finish.Chain[:], r.Closed, r.Progress})
	}
}
