package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// end lets the load come to rest, counts, and shows what it was.
func (d *demo) end(ctx context.Context) error {
	if err := d.until(ctx, loadEnds); err != nil {
		return err
	}
	if err := d.load.drain(quietLimit); err != nil {
		return err
	}
	d.rested = time.Now()
	d.watch.mark("", "rest", "the load is over")
	d.act("Stopped the load: every client has a final answer")
	books, wrong, err := d.settled(ctx)
	d.watch.halt()
	if err != nil {
		return err
	}
	table, err := d.table(books)
	if err != nil {
		return err
	}
	d.console.line(table)
	file, err := d.writeTimeline(table)
	if err != nil {
		return err
	}
	d.act("Wrote the timeline to %s", file)
	shop := d.countShop(ctx)
	for _, p := range d.drift {
		if !p.found || !p.repaired {
			wrong = append(wrong, fmt.Sprintf("drift %s of %s was found: %v, repaired: %v", p.Class, p.Account, p.found, p.repaired))
		}
	}
	if len(wrong) > 0 {
		return errors.Join(fmt.Errorf("THE MONEY IS WRONG:\n%s", strings.Join(wrong, "\n")), shop)
	}
	if shop != nil {
		return shop
	}
	d.act("All %d paid orders were charged exactly once, and every account is equal in all regions: not a cent is off", len(d.load.paidBefore(d.rested)))
	return nil
}

// settled reads the books until every region's is as the clients were told, and gives what is wrong where that does not
// come to be.
func (d *demo) settled(ctx context.Context) (books map[string]*book, wrong []string, err error) {
	deadline := time.Now().Add(d.patience)
	for {
		books, wrong = map[string]*book{}, nil
		for _, r := range d.world.regions {
			b, err := readBook(ctx, r.db)
			if err != nil {
				return nil, nil, fmt.Errorf("the database of %s: %w", r.name, err)
			}
			books[r.name] = b
			for _, w := range slices.Concat(b.differs(d.load), b.unequal(books[d.home().name])) {
				wrong = append(wrong, r.name+": "+w)
			}
			if b.holds > 0 {
				wrong = append(wrong, fmt.Sprintf("%s: %d holds are still open", r.name, b.holds))
			}
		}
		if len(wrong) == 0 || time.Now().After(deadline) {
			return books, wrong, nil
		}
		select {
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// table is what was counted, region by region.
func (d *demo) table(books map[string]*book) (string, error) {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nREGION\tORDERS SENT\tRETRIED\tPAID\tREFUSED\tREFUNDED\tCHARGES STORED\tMONEY BEFORE\tAFTER")
	for _, r := range d.world.regions {
		var sent, retried, paid, refunded, charges int
		for _, p := range d.load.purchases {
			if p.region == r.name {
				sent, retried, paid, refunded = sent+1, retried+btoi(p.retries > 0), paid+btoi(p.paid()), refunded+btoi(p.refunded > 0)
			}
		}
		for _, n := range books[r.name].charges {
			charges += n
		}
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s\t%s\n", r.name, sent, retried, paid, sent-paid, refunded, charges,
			yuan(loadAccounts*firstDeposit), yuan(books[r.name].total()))
	}
	err := w.Flush()
	if d.loss != nil {
		fmt.Fprintln(&b)
		err = errors.Join(err, d.loss.table(&b))
	}
	return b.String(), err
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
