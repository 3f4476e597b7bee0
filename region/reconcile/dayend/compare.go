package dayend

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// Result is what a comparison came to. Nothing is changed by it.
type Result struct {
	Ours, Theirs, Matched int64 // rows, lines, pairs
	FromPool, ToPool      int64
	Findings              []Finding
	enter                 []*pooled // into the suspense pool
	leave                 []leaving
	crossed               []pooled // the day's end, between posting and decision
	warning               string   // of a preview
	digests               []string // of the channel's files
}

// leaving is a row that leaves the suspense pool, on the day that is compared unless it says otherwise.
type leaving struct{ id, key, day string }

// TooManyError says that the two sides differ so much that the file, the mapping or the period must be wrong.
type TooManyError struct{ Max int }

func (e *TooManyError) Error() string {
	return fmt.Sprintf("more than %d differences, so the statement, the mapping or the database is probably wrong; nothing was refunded or recorded", e.Max)
}

// comparer joins the two sides by key.
type comparer struct {
	of       of
	from, to int64
	straddle int64
	// refundWithin is how long a refund may wait for its line.
	refundWithin int64
	first        bool // no day before this one was compared
	// straddled is, by the sums' keys, by how much the sums differ because of what waits in the suspense pool.
	straddled map[string]sum
	counted   bool // the file says of how many orders a sum is
	// reversed are the keys of a statement that were undone here; the ledger's entries do not say it. Payments do.
	reversed map[string]bool
	max      int
	longs    int64 // that would go back
	unseen   int64 // how many may without a person who has looked
	res      *Result
	side     Ours
	book     *Book
	missing  []pending // theirs that we do not have in the period
	unpaid   []Row     // of them, what the channel has as failed, or has not decided
	t, o     group

	evidence  evidence
	bank      bool  // the file is a camt.053 statement
	statesCut bool  // the file names the end of its day
	undecided []Row // lines that the channel has not decided and that match no payment

	totals    totals
	preview   bool
	tolerance int64 // between the two times of a pair, in a preview
	heldBytes int   // estimated memory of res.enter and undecided
}

// pending is a line that has to be looked for.
type pending struct {
	theirs Row
	share  int64
	pooled *pooled
}

// group is the records of one side under one key. Its records' keys are copies.
type group struct {
	n    int
	rows []record
	keys [][]byte
}

func (g *group) push(r *record) {
	if g.n == len(g.rows) {
		g.rows, g.keys = append(g.rows, record{}), append(g.keys, nil)
	}
	g.keys[g.n] = append(g.keys[g.n][:0], r.key...)
	g.rows[g.n] = *r
	g.rows[g.n].key = g.keys[g.n]
	g.n++
}

func (g *group) list() (rows []Row) {
	for i := range g.n {
		rows = append(rows, g.rows[i].row())
	}
	return rows
}

// collect takes all records of the smallest key that equal key.
func (g *group) collect(m *merge, key []byte, limit int) error {
	g.n = 0
	for r := m.peek(); r != nil && bytes.Equal(r.key, key); r = m.peek() {
		if g.n == limit {
			return fmt.Errorf("more than %d lines have the reference %q, so the statement or the mapping is probably wrong; nothing was refunded or recorded", limit, ShownKey(string(key)))
		}
		g.push(r)
		if err := m.take(); err != nil {
			return err
		}
	}
	return nil
}

// join compares both sides.
func (c *comparer) join(ctx context.Context, theirs, ours *merge) error {
	return c.pairUp(ctx, theirs, ours, func() {
		c.count()
		if c.book != nil && c.book.Observe != nil {
			c.book.Observe(c.o.list(), c.t.list())
		}
		for _, r := range c.t.takeUnmatchable() {
			c.findUnmatchable(&r, "the statement lists")
		}
		c.observe()
		c.judge()
	})
}

// pairUp goes through both sides once, key by key: each finds the records in c.t and c.o.
func (c *comparer) pairUp(ctx context.Context, theirs, ours *merge, each func()) error {
	var key []byte
	for n := 0; ; n++ {
		t, o := theirs.peek(), ours.peek()
		if t == nil && o == nil {
			return nil
		}
		least := o
		if o == nil || t != nil && bytes.Compare(t.key, o.key) <= 0 {
			least = t
		}
		if key != nil && bytes.Compare(least.key, key) <= 0 {
			return errRecord // what is not in order is not sorted
		}
		key = append(key[:0], least.key...)
		if err := c.t.collect(theirs, key, max(c.max, groupMax)); err != nil {
			return err
		}
		if err := c.o.collect(ours, key, max(c.max, groupMax)); err != nil {
			return err
		}
		each()
		if max(len(c.unpaid), len(c.missing)) >= lookAtOnce {
			if err := c.settle(ctx); err != nil {
				return err
			}
		}
		if len(c.res.Findings) > c.max {
			return &TooManyError{c.max}
		}
		if len(c.missing)+len(c.res.enter) > poolMax+c.max {
			return poolFull(c.max)
		}
		if limit := heldBytesMax + c.max*rowBytes; c.heldBytes > limit {
			return fmt.Errorf("the pending lines and those near the cutoff exceed the limit of %d MB; nothing was refunded or recorded. Check the mapping's references and day_cut", limit>>20)
		}
		if n%65536 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// orient sets the direction of a record that has it in its key.
func (c *comparer) orient(r *record) {
	if r.lineType.Matchable() {
		r.outgoing = OutgoingKey(c.of.kind, string(r.key))
	}
}

func (c *comparer) count() {
	for i := range c.t.n {
		c.orient(&c.t.rows[i])
		if c.t.rows[i].pooled == nil {
			c.totals.add(&c.t.rows[i], true)
			c.res.Theirs++
			if c.t.rows[i].undoes() {
				c.totals.explain(string(TakenBack), &c.t.rows[i])
			}
		}
	}
	for i := range c.o.n {
		c.orient(&c.o.rows[i])
		if c.o.rows[i].pooled == nil {
			c.totals.add(&c.o.rows[i], false)
			c.res.Ours++
		}
	}
}

// standing is what the lines of an order come to. One may fail and be paid after that, and the other way round; again are the others that
// are paid.
func (g *group) standing() (paid, failed, open *record, again []*record) {
	for i := range g.n {
		switch r := &g.rows[i]; {
		case r.state == channelfile.Failed:
			if failed == nil || r.at > failed.at {
				failed = r
			}
		case r.state == channelfile.Open:
			open = r
		case paid == nil:
			paid = r
		default:
			again = append(again, r)
		}
	}
	return paid, failed, open, again
}

// takenBack says that an order failed after it was paid. A failure without a time is later than a line of the day before.
func takenBack(paid, failed *record) bool {
	return paid != nil && failed != nil && (failed.at > paid.at || failed.at == 0 && paid.pooled != nil)
}

const sharedReference = "in the statement but missing from our records; another entry has the same reference"

// judge says what the records of one key come to.
func (c *comparer) judge() {
	paid, failed, open, again := c.t.standing()
	var ours *record
	if c.o.n > 0 {
		ours = &c.o.rows[0]
	}
	for _, r := range again {
		if c.of.kind == channelfile.Bill && ours != nil && r.amount == ours.amount && paid.amount != ours.amount {
			r, paid = paid, r
		}
		if r.lineType == channelfile.SharedReference || paid.lineType == channelfile.SharedReference {
			c.find(Short, StatusOpen, nil, r, sharedReference)
		} else {
			c.find(Duplicate, StatusOpen, nil, r, "the statement lists it twice")
		}
		c.left(r)
	}
	if takenBack(paid, failed) {
		c.find(TakenBack, StatusOpen, ours, paid, "the statement lists it as paid and later as failed; ask the channel who has the money")
		c.left(paid)
		if ours != nil {
			c.left(ours)
		}
		return
	}
	switch {
	case paid != nil && ours != nil:
		c.pair(ours, paid)
	case paid != nil:
		c.missing = append(c.missing, pending{paid.row(), paid.share, paid.pooled})
	case ours != nil:
		c.ours(ours, failed, open != nil)
	case failed != nil:
		c.unpaid = append(c.unpaid, failed.row())
	case open != nil:
		c.unpaid = append(c.unpaid, open.row())
	}
	if open != nil {
		c.left(open)
	}
}

// pair compares two records of one fact.
func (c *comparer) pair(ours, theirs *record) {
	ahead := theirs.pooled != nil && theirs.pooled.ahead // it was counted then
	c.left(ours)
	c.left(theirs)
	same := ours.amount == theirs.amount
	if c.of.kind == channelfile.Funds {
		same = c.explained(string(theirs.key), ours.amount-theirs.amount, ours.count-theirs.count)
	}
	if same && ours.currency == theirs.currency {
		if c.preview && c.farApart(ours, theirs) {
			c.findFarApart(ours, theirs)
			return
		}
		if ours.share+theirs.share != 0 {
			c.totals.explain(OtherDay, ours, theirs)
		}
		if !ahead {
			c.res.Matched++
		}
		return
	}
	c.find(AmountDiffers, StatusOpen, ours, theirs, "ours "+c.said(ours)+", theirs "+c.said(theirs))
}

// sum is what some orders come to.
type sum struct{ amount, count int64 }

// explained says whether a sum differs by what straddles the day cut, and by nothing else.
func (c *comparer) explained(key string, amount, count int64) bool {
	by := c.straddled[key]
	return amount == by.amount && (!c.counted || count == by.count)
}

func (c *comparer) said(r *record) string {
	text := channelfile.Money(r.amount, string(r.currency[:]))
	if c.counted {
		text += fmt.Sprintf(" of %d orders", r.count)
	}
	return text
}

func (c *comparer) paid(r *record) string {
	if c.of.kind == channelfile.Bill && OutgoingKey(c.of.kind, string(r.key)) {
		return "debited"
	}
	return "paid"
}

// ours judges what only we have as paid.
func (c *comparer) ours(o, failed *record, open bool) {
	switch {
	case c.of.kind == channelfile.Funds && c.explained(string(o.key), o.amount, o.count): // all of it is in the channel's next day
		c.totals.explain(OtherDay, o)
	case c.of.kind == channelfile.Funds:
		c.find(AmountDiffers, StatusOpen, o, nil, "ours "+c.said(o)+"; the statement has no such total")
	case failed != nil && o.pooled == nil && o.at >= c.to-c.straddle && failed.at < o.at: // an attempt before ours, which may be in the next file
		row := o.row()
		row.State = channelfile.Failed // where it is not there, it is no long
		c.carry(o, row, "ours")
	case failed != nil:
		c.left(o)
		c.find(StateDiffers, StatusOpen, o, nil, "paid in our records but failed in the statement")
	case o.pooled == nil && open:
		row := o.row()
		row.State = channelfile.Open // whatever the next file says, or does not say, it is known there
		c.carry(o, row, "ours")
	case o.pooled == nil && c.refund(o): // many channels have refunds in a later file
		c.carry(o, o.row(), "ours")
	case o.pooled != nil && c.refund(o) && o.at >= c.to-c.refundWithin:
	case o.pooled == nil && o.at >= c.to-c.straddle:
		c.carry(o, o.row(), "ours")
	case open || o.state == channelfile.Open: // still, a day later: what the channel may yet pay is not taken for missing
		c.left(o)
		c.find(StateDiffers, StatusOpen, o, nil, "paid in our records but still pending at the channel a day later")
	case o.state == channelfile.Failed:
		c.left(o)
		c.find(StateDiffers, StatusOpen, o, nil, "paid in our records but failed in the statement, with no later attempt on the next day")
	default:
		waited := o.pooled != nil
		c.left(o)
		status := StatusOpen
		if reversible(c.of.kind, string(o.key)) {
			status = StatusDue
			c.longs++
		}
		text := "paid in our records but missing from the statement"
		if waited {
			text += " and from the next one"
		}
		c.find(Long, status, o, nil, text)
	}
}

const lookAtOnce = 500 // keys that are looked up together

func (c *comparer) refund(r *record) bool {
	return c.of.kind == channelfile.Business && isRefund(string(r.key))
}

// settle judges lines that have no row of ours in the period, by what is known of them.
func (c *comparer) settle(ctx context.Context) error {
	for page := range slices.Chunk(c.missing, lookAtOnce) {
		keys := make([]string, len(page))
		for i := range page {
			keys[i] = page[i].theirs.Key
		}
		known, err := c.side.Look(ctx, keys)
		if err != nil {
			return err
		}
		for _, p := range page {
			k, ok := known[p.theirs.Key]
			k.Reversed = k.Reversed || c.reversed[p.theirs.Key]
			c.theirs(p, k, ok)
		}
		if len(c.res.Findings) > c.max {
			return &TooManyError{c.max}
		}
	}
	c.missing = nil
	return c.lookBack(ctx)
}

// lookBack judges what the channel has not as paid and we do not have in the period: it may have been paid on an earlier day, or be open here
// too. Most of it is neither, so it does not count as a difference before it is looked up.
func (c *comparer) lookBack(ctx context.Context) error {
	if len(c.unpaid) == 0 {
		return nil
	}
	keys := make([]string, len(c.unpaid))
	for i := range c.unpaid {
		keys[i] = c.unpaid[i].Key
	}
	known, err := c.side.Look(ctx, keys)
	if err != nil {
		return err
	}
	waiting, err := c.book.waiting(ctx, c.of, keys)
	if err != nil {
		return err
	}
	for _, line := range c.unpaid {
		k := known[line.Key]
		if line.State == channelfile.Open {
			if k.State == channelfile.Open || k.State == channelfile.Paid && k.AtMS >= c.to { // on the day on which it is paid here, the channel knows of it
				c.wait(line, "theirs", false)
			} else if k.Key == "" {
				c.heldBytes += 2*rowBytes + len(line.Key) // it is copied into a candidate later
				c.undecided = append(c.undecided, line)
			}
			continue
		}
		if f := waiting[line.Key]; f != nil && f.Theirs != nil && (line.AtMS == 0 || line.AtMS > f.Theirs.AtMS) {
			var t record
			t.of(line)
			c.find(TakenBack, StatusOpen, nil, &t, "the channel listed it as paid and now lists it as failed, which voids case "+f.ID)
			continue
		}
		if k.State == channelfile.Paid && !k.Reversed && !c.reversed[line.Key] && k.Elsewhere == "" && k.AtMS < c.from && (line.AtMS == 0 || line.AtMS > k.AtMS) {
			var t, o record
			t.of(line)
			o.of(k.Row)
			c.find(TakenBack, StatusOpen, &o, &t, "paid in our records, but the channel now lists it as failed")
		}
		if k.Key == "" && line.Amount < 0 {
			var t record
			t.of(line)
			c.find(TakenBack, StatusOpen, nil, &t, "the channel has reversed a payment or refund that is missing from our records")
		}
	}
	c.unpaid = c.unpaid[:0]
	return nil
}

func (c *comparer) theirs(p pending, k Known, known bool) {
	var t, o record
	t.of(p.theirs)
	t.pooled = p.pooled
	t.share = p.share
	o.of(k.Row)
	ahead := p.pooled != nil && p.pooled.ahead
	switch {
	case c.of.kind == channelfile.Funds && c.explained(p.theirs.Key, -t.amount, -t.count): // all of it was in our day before
		c.totals.explain(OtherDay, &t)
	case c.of.kind == channelfile.Funds:
		c.find(AmountDiffers, StatusOpen, nil, &t, "theirs "+c.said(&t)+"; our records have no such total")
	case !known && ahead: // it was there when this was matched ahead: it cannot be gone
		c.left(&t)
		c.find(Short, StatusOpen, nil, &t, "our record matched earlier and has since disappeared")
	case !known && p.pooled == nil && t.at >= c.to-c.straddle:
		c.carry(&t, p.theirs, "theirs")
	case !known:
		c.left(&t)
		c.find(Short, StatusOpen, nil, &t, c.paid(&t)+" in the statement but missing from our records")
	case k.Elsewhere != "" && k.State != channelfile.Failed && !k.Reversed: // never matched: it is compared with the other channel's file
		c.left(&t)
		c.find(Duplicate, StatusOpen, &o, &t, "paid in this statement, but our payment names the channel "+k.Elsewhere+"; if both charged the buyer, one must refund")
	case k.State == channelfile.Open:
		c.left(&t)
		c.find(LostAnswer, StatusDue, &o, &t, "paid in the statement but undecided in our records")
	case k.State == channelfile.Failed && k.Reversed, k.State == channelfile.Paid && k.Reversed && (k.AtMS < c.from || k.Elsewhere != ""):
		c.left(&t)
		c.find(LateOriginal, StatusOpen, &o, &t, "the statement lists a payment that we have refunded; ask the channel to return the money")
	case k.State == channelfile.Failed:
		c.left(&t)
		c.find(StateDiffers, StatusOpen, &o, &t, "refused in our records but paid in the statement")
	case o.amount != t.amount || o.currency != t.currency:
		c.left(&t)
		c.find(AmountDiffers, StatusOpen, &o, &t, "ours "+c.said(&o)+", theirs "+c.said(&t))
	case (c.preview || c.first && k.AtMS < c.from) && c.farApart(&o, &t):
		c.left(&t)
		c.findFarApart(&o, &t)
	case k.AtMS >= c.to: // it is ours of a later day, on which it must not be taken for long
		c.totals.explain(OtherDay, &t)
		if !ahead {
			c.left(&t)
			c.wait(p.theirs, "theirs", true)
			c.res.Matched++
		}
	case k.AtMS >= c.from || c.first:
		c.totals.explain(OtherDay, &t)
		c.left(&t)
		c.res.Matched++
	case t.lineType == channelfile.SharedReference:
		c.left(&t)
		c.find(Short, StatusOpen, nil, &t, sharedReference)
	default:
		c.left(&t)
		c.find(Duplicate, StatusOpen, &o, &t, "our payment is from an earlier day, which is already compared")
	}
}

// find makes a finding.
func (c *comparer) find(class Class, status Status, ours, theirs *record, text string) {
	f := Finding{Class: class, Status: status, Text: text}
	c.totals.explain(string(class), ours, theirs)
	fact := ""
	if ours != nil {
		c.orient(ours)
		row := ours.row()
		f.Ours, f.Key = &row, row.Key
	}
	if theirs != nil {
		c.orient(theirs)
		row := theirs.row()
		f.Theirs, f.Key = &row, row.Key
		fact = fmt.Sprint(row.Part, ":", row.Line)
		if c.bank { // an XML file may have several entries on one line
			fact += fmt.Sprint(":", row.Offset)
		}
		if row.Day != "" { // another file's line may have the same number
			fact = row.Day + ":" + fact
		}
	}
	f.identify(c.of, f.Key+keySeparator+fact)
	c.res.Findings = append(c.res.Findings, f)
}

// left takes a record out of the suspense pool, if it came from there.
func (c *comparer) left(r *record) {
	if r.pooled != nil {
		c.res.leave = append(c.res.leave, leaving{id: r.pooled.id, key: r.pooled.Key})
		c.res.FromPool++
		r.pooled = nil
	}
}

// carry lets an unmatched record wait for the next statement, as row. A preview has no next statement, so it opens a case.
func (c *comparer) carry(r *record, row Row, side string) {
	switch {
	case !c.preview:
		c.totals.explain(CarriedForward, r)
		c.wait(row, side, false)
	case side == "ours":
		c.find(Long, StatusOpen, r, nil, "paid in our records but not in this statement; check the next day's statement")
	default:
		c.find(Short, StatusOpen, nil, r, c.paid(r)+" in the statement, near the cutoff, but missing from our records")
	}
}

// wait puts a row into the suspense pool.
func (c *comparer) wait(row Row, side string, ahead bool) {
	if c.preview {
		return
	}
	c.heldBytes += rowBytes + len(row.Key)
	c.res.enter = append(c.res.enter, &pooled{Row: row, id: idOf(c.of.channel, string(c.of.kind), c.of.day, row.Key, side, fmt.Sprint(ahead)), side: side, ahead: ahead})
	if !ahead {
		c.res.ToPool++
	}
}

// pooled is a row in the suspense pool.
type pooled struct {
	Row
	id, side string
	// ahead says that it is matched: its other side comes with a later day's rows, and is not to be looked at twice.
	ahead bool
	left  string // the day on which it left; undone of a reversal, which never waits
}

// inMemory gives rows that are in the order of their keys.
type inMemory struct{ rows []*pooled }

func (s *inMemory) next(r *record) error {
	if len(s.rows) == 0 {
		return io.EOF
	}
	r.of(s.rows[0].Row)
	r.pooled = s.rows[0]
	s.rows = s.rows[1:]
	return nil
}
