package channelfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	maxPages = 100_000
	// maxClosingDelay is how long after its entries a bank may date the closing balance. It covers a long weekend.
	maxClosingDelay = 5 * 24 * time.Hour
)

// pagination is a page's position in a camt message or statement.
type pagination struct {
	Number int64  `xml:"PgNb"`
	Last   string `xml:"LastPgInd"`
}

// pageCount holds, by page number, how often a page was announced minus how often it was seen.
type pageCount map[int64]int

func (c pageCount) add(p pagination) error {
	if p.Last == "" {
		return nil
	}
	if p.Number < 0 || p.Number > maxPages {
		return fmt.Errorf("page %d is outside the limit of %d pages", p.Number, maxPages)
	}
	if p.Number > 1 || c[p.Number] > 0 {
		c[p.Number]--
	}
	if !isTrue(p.Last) {
		c[p.Number+1]++
	}
	return nil
}

// page summarises a statement or page whose entries add up.
type page struct {
	opening, closing     int64
	openedOn, closedOn   string
	continued, continues bool // its opening or closing balance is an interim one
	sequence, number     int64
}

// bankFile is what the selected statements of a file have in common.
type bankFile struct {
	account, currency    string
	pages                []page
	messages, statements pageCount
	lastBooked           string // yyyymmdd
}

// checkChain verifies that each page opens with the previous one's closing balance.
func checkChain(pages []page) error {
	for i, p := range pages[1:] {
		if p.opening != pages[i].closing {
			return fmt.Errorf("%w: a page opens with %d minor units, but the previous one closed with %d", ErrTotals, p.opening, pages[i].closing)
		}
	}
	return nil
}

// joinPages checks that the pages form a complete statement, and sets the file's balances and day.
func (r *reader) joinPages() error {
	pages := r.bank.pages
	if checkChain(pages) != nil || pages[0].continued { // an archive may list them in any order
		slices.SortStableFunc(pages, func(x, y page) int {
			return cmp.Or(cmp.Compare(x.closedOn, y.closedOn), cmp.Compare(x.sequence, y.sequence), cmp.Compare(x.number, y.number))
		})
	}
	if err := checkChain(pages); err != nil {
		return err
	}
	first, last := pages[0], pages[len(pages)-1]
	t := &r.totals
	t.LacksEarlierPage = first.continued
	t.LacksLaterPage = last.continues
	for _, count := range []pageCount{r.bank.messages, r.bank.statements} {
		for n := range maps.Values(count) {
			t.LacksEarlierPage = t.LacksEarlierPage || n < 0
			t.LacksLaterPage = t.LacksLaterPage || n > 0
		}
	}
	t.Opening = &first.opening
	t.Closing = &last.closing
	t.Day = last.closedOn
	if cmp.Or(r.bank.lastBooked, first.openedOn) == r.day && shortlyAfter(last.closedOn, r.day) {
		t.Day = r.day
	}
	if r.m.Parts > 1 { // the caller knows which part this is
		return nil
	}
	return t.CheckPages(1, 1)
}

// CheckPages refuses a file whose missing pages cannot be in the day's other parts.
func (t Totals) CheckPages(part, parts int) error {
	const advice = "; put all pages into one zip archive, or set parts in the mapping"
	switch {
	case t.LacksLaterPage && part == parts:
		return fmt.Errorf("%w: the statement is incomplete, because a later page is missing%s", ErrTotals, advice)
	case t.LacksEarlierPage && part == 1:
		return fmt.Errorf("%w: the statement is incomplete, because an earlier page is missing%s", ErrTotals, advice)
	}
	return nil
}

func shortlyAfter(later, day string) bool {
	start, err := time.Parse(dayLayout, day)
	return err == nil && later > day && later <= start.Add(maxClosingDelay).Format(dayLayout)
}

// ordinal reads a number that is only used for ordering. Other text counts as 0.
func ordinal(text string) int64 {
	n, err := integer([]byte(strings.TrimSpace(text)))
	if err != nil {
		return 0
	}
	return n
}
