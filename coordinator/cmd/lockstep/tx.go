package main

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

type txCmd struct {
	List  txListCmd  `cmd:"" help:"List transactions, newest first."`
	Show  txShowCmd  `cmd:"" help:"Show one transaction and all its calls."`
	Retry txRetryCmd `cmd:"" help:"Retry a transaction's pending calls now. Also resumes a stopped transaction, and sends messages that are set aside again."`
	Stop  txStopCmd  `cmd:"" help:"Stop calling a transaction's branches until tx retry. Its decision does not change."`

	End     txEndCmd     `cmd:"" help:"End a decided transaction whose confirm or cancel keeps failing: post it, or void it and compensate. Reads the result back."`
	Resolve txResolveCmd `cmd:"" help:"Decide transactions that are in doubt, or take over those that a failed region committed."`
}

type txListCmd struct {
	target
	Status    []string      `help:"Filter by status: prepared, running, committing, aborting, committed, aborted, stopped, in-doubt, or set-aside for those with a rejected message." placeholder:"STATUS"`
	InDoubt   bool          `help:"Only transactions whose outcome is unknown after a failover."`
	Mode      string        `help:"Filter by mode: tcc, saga, msg, xa or workflow."`
	OlderThan time.Duration `help:"Only transactions that began at least this long ago." placeholder:"1h"`
	NewerThan time.Duration `help:"Only transactions that began at most this long ago." placeholder:"1h"`
	Slot      int           `help:"Only this slot." default:"-1"`
	Prefix    string        `help:"Only gids with this prefix."`
	Stuck     bool          `help:"Only transactions with a call that keeps failing."`
	Limit     int           `help:"Rows per page, from each region." default:"50"`
	Cursor    string        `help:"Continue from the cursor of the previous page."`
	All       bool          `help:"Print all pages."`

	Search     string   `help:"A label's value, such as an order number or a payment id; an account; or a part of a gid." placeholder:"TEXT"`
	Label      []string `help:"Only transactions with this label." placeholder:"NAME=VALUE" sep:"none"`
	Account    string   `help:"Only transactions with a branch on this account, or on an account with this hash tag."`
	TestWrites bool     `help:"Include Lockstep's own test transactions, which are hidden by default."`
}

// Run lists transactions.
func (c *txListCmd) Run(e *env) error {
	q := url.Values{"limit": {strconv.Itoa(c.Limit)}, "label": c.Label}
	for _, s := range c.Status {
		q.Add("status", s)
	}
	if c.InDoubt {
		q.Add("status", "in-doubt")
	}
	set := func(key, v string, on bool) {
		if on {
			q.Set(key, v)
		}
	}
	now := time.Now()
	set("mode", c.Mode, c.Mode != "")
	set("begun_before", strconv.FormatInt(now.Add(-c.OlderThan).UnixMilli(), 10), c.OlderThan > 0)
	set("begun_after", strconv.FormatInt(now.Add(-c.NewerThan).UnixMilli(), 10), c.NewerThan > 0)
	set("slot", strconv.Itoa(c.Slot), c.Slot >= 0)
	set("gid_prefix", c.Prefix, c.Prefix != "")
	set("stuck", strconv.Itoa(engine.StuckFails), c.Stuck)
	set("search", c.Search, c.Search != "")
	set("account", c.Account, c.Account != "")
	set("hide_test_writes", "true", !c.TestWrites)
	set("cursor", c.Cursor, c.Cursor != "")
	p := c.printer(e)
	w := tabwriter.NewWriter(e.out, 0, 0, 2, ' ', 0)
	if !p.json {
		fmt.Fprintln(w, "GID\tMODE\tSTATUS\tSLOT\tBEGUN\tAGE\tFAILS\tREASON\tDETAILS")
	}
	act := "" // what the first transaction that needs an act needs
	listed := 0
	for {
		page, err := c.page(e, q)
		if err != nil {
			return err
		}
		listed += len(page.Transactions)
		for i := range page.Transactions {
			t := &page.Transactions[i]
			t.Next = c.in(t.Region).pasteable(t.Next)
			if act == "" {
				act = t.Next
			}
			if p.json && !c.All {
				continue
			}
			if p.json {
				if err := p.line(t); err != nil {
					return err
				}
				continue
			}
			row(w, t.Gid, t.Mode, t.Status, t.Slot, stamp(t.BegunAt), age(t.BegunAt), t.Fails, cut(t.Reason, 60), details(t))
		}
		if p.json && !c.All {
			return p.object(page)
		}
		if page.NextCursor == "" || !c.All {
			w.Flush()
			c.advise(e, act, page.NextCursor)
			if listed == 0 && page.NextCursor == "" && !p.json && (c.Search != "" || len(c.Label) > 0) {
				fmt.Fprintln(e.err, emptySearch)
			}
			return nil
		}
		w.Flush()
		q.Set("cursor", page.NextCursor)
	}
}

const emptySearch = "warning: no match does not prove that there is no such transaction. The search misses those that are in doubt after a failover, " +
	"that only a failed region has, or that are older than --keep-finished; see docs/on-call.md#find-one-payment"

// advise prints what the first transaction that needs an act needs, and the next page's command.
func (c *txListCmd) advise(e *env, act, cursor string) {
	if c.printer(e).json {
		return
	}
	if act != "" {
		next(e.out, act)
	}
	if cursor != "" {
		next(e.out, "lockstep tx list "+strings.Join(append(c.flags(), flagOf("cursor", cursor)), " "))
	}
}

// flags repeats the filters and the target for the next page's command.
func (c *txListCmd) flags() []string {
	var out []string
	add := func(name, v string) {
		if v != "" {
			out = append(out, flagOf(name, v))
		}
	}
	for _, s := range c.Status {
		add("status", s)
	}
	add("mode", c.Mode)
	add("prefix", c.Prefix)
	add("search", c.Search)
	add("account", c.Account)
	for _, label := range c.Label {
		add("label", label)
	}
	if c.TestWrites {
		out = append(out, "--test-writes")
	}
	if c.OlderThan > 0 {
		add("older-than", c.OlderThan.String())
	}
	if c.NewerThan > 0 {
		add("newer-than", c.NewerThan.String())
	}
	if c.Slot >= 0 {
		add("slot", strconv.Itoa(c.Slot))
	}
	if c.Stuck {
		out = append(out, "--stuck")
	}
	if c.InDoubt {
		out = append(out, "--in-doubt")
	}
	if c.Limit != 50 {
		add("limit", strconv.Itoa(c.Limit))
	}
	return append(out, c.target.flags()...)
}

type txShowCmd struct {
	target
	Gid string `arg:"" help:"The transaction's gid."`
}

// Run shows one transaction.
func (c *txShowCmd) Run(e *env) error {
	var t admin.Transaction
	if err := c.get(e, "/v1/transaction", url.Values{"gid": {c.Gid}}, &t); err != nil {
		return err
	}
	return c.show(e, &t)
}

func (c *target) show(e *env, t *admin.Transaction) error {
	t.Next = c.in(t.Region).pasteable(t.Next)
	p := c.printer(e)
	if p.json {
		return p.object(t)
	}
	w := tabwriter.NewWriter(e.out, 0, 0, 2, ' ', 0)
	row(w, "gid", t.Gid)
	row(w, "mode", t.Mode)
	row(w, "status", t.Status)
	row(w, "slot", fmt.Sprintf("%d, epoch %d", t.Slot, t.Epoch))
	if t.Region != "" {
		row(w, "region", t.Region)
	}
	for _, label := range labelTexts(t) {
		row(w, "label", label)
	}
	for _, account := range t.Accounts {
		row(w, "account", accountText(account))
	}
	row(w, "begun", stamp(t.BegunAt))
	for _, moment := range []struct {
		name string
		at   int64
	}{{"decided", t.DecidedAt}, {"finished", t.FinishedAt}, {"due next", t.NextAt}} {
		if moment.at != 0 {
			row(w, moment.name, stamp(moment.at))
		}
	}
	if t.Caller != "" {
		row(w, "caller", t.Caller)
		row(w, "tenant", t.Tenant)
	}
	if t.Reason != "" {
		row(w, "reason", t.Reason)
	}
	for _, line := range explanations(t) {
		row(w, "explanation", line)
	}
	if len(t.Branches) > 0 {
		fmt.Fprintln(w, "\nBRANCH\tOP\tSTATUS\tATTEMPTS\tFAILS\tDUE\tURL\tLAST ERROR")
		for _, b := range t.Branches {
			due := ""
			if b.NextAt > 0 && b.Status == "pending" {
				due = stamp(b.NextAt)
			}
			row(w, b.ID, b.Op, b.Status, b.Attempts, b.Fails, due, b.URL, strings.TrimSpace(b.LastError))
		}
	}
	fmt.Fprintln(w, "\nTIME\tWHAT\tBRANCH\tOP\tATTEMPT\tTOOK\tANSWER")
	for _, m := range t.Timeline {
		attempt, took := "", ""
		if m.Attempt > 0 {
			attempt = strconv.Itoa(m.Attempt)
		}
		if m.What == "called" {
			took = (time.Duration(m.TookUS) * time.Microsecond).String()
		}
		row(w, stamp(m.At), m.What, m.Branch, m.Op, attempt, took, strings.TrimSpace(m.Outcome+" "+cut(m.Text, 100)))
	}
	if !t.Bodies {
		fmt.Fprintln(w, "\nthe full record has expired (--keep-finished); only the outcome is stored")
	}
	if namesUnopenedAccount(t) {
		fmt.Fprintln(w, unopenedAccountNote)
	}
	w.Flush()
	if t.Next != "" {
		next(e.out, t.Next)
	}
	return nil
}

type txStopCmd struct {
	target
	Gid string `arg:"" help:"The transaction's gid."`
}

// Run stops one transaction.
func (c *txStopCmd) Run(e *env) error { return c.act(e, "stop", c.Gid) }

func (c *target) act(e *env, act, gid string) error {
	var t admin.Transaction
	if err := c.post(e, "/v1/transaction/"+act, url.Values{"gid": {gid}}, nil, &t); err != nil {
		return err
	}
	return c.show(e, &t)
}

type statusCmd struct {
	target
}

// Run shows the region's coordinators.
func (c *statusCmd) Run(e *env) error {
	var st admin.Status
	if err := c.get(e, "/v1/status", nil, &st); err != nil {
		return err
	}
	p := c.printer(e)
	if p.json {
		return p.object(st)
	}
	w := tabwriter.NewWriter(e.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "MEMBER\tSLOTS\tHTTP\tGRPC\tADMIN")
	for _, m := range st.Members {
		row(w, m.ID, m.Slots, m.HTTP, m.GRPC, m.Admin)
	}
	w.Flush()
	for _, warning := range st.Warnings {
		fmt.Fprintln(e.out, "warning:", shown(warning))
	}
	if st.Unheld > 0 {
		fmt.Fprintf(e.out, "%d slots have no live holder\n", st.Unheld)
	}
	if st.Unheld > 0 || len(st.Warnings) > 0 {
		next(e.out, c.command("status")+"  # retry in a few seconds; if this persists, check the coordinators' logs")
	}
	return nil
}

func stamp(ms int64) string { return time.UnixMilli(ms).Format("2006-01-02 15:04:05.000") }

func age(ms int64) string { return time.Since(time.UnixMilli(ms)).Truncate(time.Second).String() }
