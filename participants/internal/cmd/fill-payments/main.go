// Command fill-payments generates one region's history of paid orders, for bench-history. It prints a gob stream of items.
// The deployment has two regions and is stopped. Every buyer has one order, and every fifth order is at the first merchant.
package main

import (
	"bufio"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The history is too young for the journal to trim it, and too old for a default drift scan.
const (
	oldest         = 12 * time.Hour
	youngest       = 2 * time.Hour
	openingBalance = 1_000_000_000
)

type options struct {
	Orders       int   `help:"Number of orders and of buyers." required:""`
	Merchants    int   `help:"Number of merchants." required:""`
	Price        int64 `help:"Amount of each order." required:""`
	AccountsOnly bool  `help:"Print only the accounts, without entries, outcomes and transactions."`
}

// item is a row of one of the payment service's tables, or else a transaction for the journal.
type item struct {
	Table string
	Row   []string

	Gid      string
	Branches []client.Branch
	AtMillis int64
}

type filler struct {
	options
	out *gob.Encoder
	// failed is the first error of out.
	failed   error
	atMillis int64
}

func (f *filler) run() error {
	if f.Orders < 1 || f.Merchants < 2 {
		return errors.New("the minimums are 1 for --orders and 2 for --merchants")
	}
	out := bufio.NewWriterSize(os.Stdout, 1<<16)
	f.out = gob.NewEncoder(out)
	if err := f.generate(); err != nil {
		return err
	}
	return errors.Join(f.failed, out.Flush())
}

func (f *filler) print(i item) {
	if f.failed == nil {
		f.failed = f.out.Encode(i)
	}
}

func (f *filler) printRow(table string, values []any) {
	if f.AccountsOnly && !strings.HasSuffix(table, "_account") {
		return
	}
	row := make([]string, len(values))
	for i, value := range values {
		row[i] = fmt.Sprint(value)
	}
	f.print(item{Table: table, Row: row})
}

func merchantID(n int) string { return "merchant" + strconv.Itoa(n) }
func articleID(n int) string  { return "{" + merchantID(n) + "}article" }

func (f *filler) generate() error {
	g, began := balance.NewGenerator("payments", f.printRow), time.Now().Add(-oldest).UnixMilli()
	f.atMillis = began
	for n := range f.Merchants {
		if err := errors.Join(f.store(g.Open("merchant", merchantID(n), 0, began)), f.store(g.Open("article", articleID(n), openingBalance, began))); err != nil {
			return err
		}
	}
	for n := range f.Orders {
		f.atMillis = began + (oldest-youngest).Milliseconds()*int64(n)/int64(f.Orders)
		merchant, number := 0, strconv.Itoa(n)
		if n%5 != 0 {
			merchant = 1 + n%(f.Merchants-1)
		}
		order := payment.Request{Merchant: merchantID(merchant), OrderNo: "old-" + number, Buyer: "buyer" + number, Amount: f.Price,
			Items: []inventory.Item{{SKU: articleID(merchant), N: 1}}}
		if err := errors.Join(f.store(g.Open("buyer", order.Buyer, openingBalance, f.atMillis)), f.store(g.PayLast(order, order.OrderNo, f.atMillis))); err != nil {
			return fmt.Errorf("order %d: %w", n, err)
		}
	}
	return g.Close()
}

// store prints a transaction and its outcome. Slots alternate between the regions, as after lockstep region init.
func (f *filler) store(tx client.Tx, err error) error {
	if err != nil || f.AccountsOnly {
		return err
	}
	lines := ""
	for _, b := range tx.Branches {
		mark := outcome.Applied
		if slot.Of(b.Account)%2 == 0 { // Only an account's home has the try.
			mark = outcome.Confirmed
		}
		lines += mark.Line(b.ID)
	}
	f.printRow("lockstep_outcome", []any{outcome.ID("shop", tx.Gid), lines})
	f.print(item{Gid: tx.Gid, Branches: tx.Branches, AtMillis: f.atMillis})
	return f.failed
}

func main() {
	debug.SetGCPercent(800)
	var f filler
	kong.Parse(&f.options).FatalIfErrorf(f.run())
}
