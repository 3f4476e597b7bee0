//go:build servers

package e2e

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// onePayment is a ledger with one payment, which can only be read.
type onePayment struct {
	dayend.Ours
	row dayend.Row
}

func (p onePayment) Each(_ context.Context, _, _ int64, each func(*dayend.Row) error) error {
	return each(&p.row)
}

func (onePayment) Look(context.Context, []string) (map[string]dayend.Known, error) { return nil, nil }

func TestTheConsoleSettlesAReconciliationCase(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	state, statement := "sqlite:"+filepath.Join(dir, "recon.db"), filepath.Join(dir, "acme_20241120.csv")
	book, openErr := dayend.Open(t.Context(), state, filepath.Join(dir, "recon"))
	m, mappingErr := channelfile.LoadMapping("../../deploy/example/recon-business.yaml")
	text := "H,20241120,2024-11-20 22:00:00\ntitles\nm,<b>7</b>,,7.00,CNY,SUCCESS,2024-11-20 12:00:00\nT,1,7.00\n"
	if err := errors.Join(openErr, mappingErr, os.WriteFile(statement, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	m.Signature.Type = "none"
	ours := onePayment{row: dayend.Row{Key: payment.PaymentID("m", "007"), Amount: 700, Currency: "CNY", State: channelfile.Paid, AtMS: time.Date(2024, 11, 20, 4, 0, 0, 0, time.UTC).UnixMilli()}}
	_, loadErr := book.Load(t.Context(), m, statement)
	_, _, runErr := book.Run(t.Context(), m, ours, "20241120", dayend.Options{CompareOnly: true})
	if err := errors.Join(loadErr, runErr, book.DB.Close()); err != nil {
		t.Fatal(err)
	}

	b := newBrowser(t, newControlAPI(t, embedded(t, "--recon-state", state)).base)
	b.click("Reconciliation")
	b.see("Only in the statement", "<b>7</b>")
	b.click("Only in our records")
	b.see("Candidates", "m,<b>7</b>,,7.00", "CNY 7.00")
	b.screenshot("reconciliation-case")
	b.click("Settle…")
	b.set("reason", "the same order")
	b.click("Settle")
	b.see("Settled: the same order")
	b.click("All cases")
	b.see("Only in the statement")
	b.until(`!scope.innerText.includes("Only in our records")`)
}
