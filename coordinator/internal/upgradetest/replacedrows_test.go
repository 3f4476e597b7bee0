//go:build servers

package upgradetest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file tests the switch to format 4 of replicated accounts, in which a posted branch has no barrier rows.

func (s *service) flag(name string) string {
	if i := slices.Index(s.argv, name); i >= 0 {
		return s.argv[i+1]
	}
	return ""
}

// awaitForm waits until each service has posted a transaction, with or without rows in the barrier's tables.
func awaitForm(t *testing.T, services [2]*service, gid string, replaced bool) {
	t.Helper()
	for _, s := range services {
		address, prefix := s.flag("--db"), cmp.Or(s.flag("--barrier-schema"), barrier.DefaultSchema)+"."
		rows := prefix + "barrier"
		if strings.HasPrefix(address, "sqlite:") {
			prefix, rows = "", barrier.DefaultSchema+"_barrier"
			if s.argv[0] != exampleProgram {
				address = filepath.Join(address, "merchant.db")
			}
		}
		db, d, err := sqldb.Open(t.Context(), address)
		must(t, err)
		query := d.Q("SELECT (SELECT count(*) FROM lockstep_entry WHERE gid = ? AND state = 'posted'), " +
			"(SELECT count(*) FROM " + rows + " WHERE gid = ?), (SELECT count(*) FROM " + prefix + "lockstep_touched WHERE gid = ?)")
		eventually(t, func(context.Context) error {
			var posted, stored, touched int
			must(t, db.QueryRowContext(t.Context(), query, gid, gid, gid).Scan(&posted, &stored, &touched))
			if posted == 0 || replaced != (stored == 0) || replaced != (touched == 0) {
				return fmt.Errorf("%s has %d postings, %d barrier rows and %d slots of %s; want replaced rows: %t", address, posted, stored, touched, gid, replaced)
			}
			return nil
		})
		must(t, db.Close())
	}
}

// payOnce makes a new payment in east and returns its gid.
func (s *paymentService) payOnce(t *testing.T, number string) string {
	t.Helper()
	o := newOrder(inEast, number, 100)
	s.record(t, inEast, o.paid())
	s.expectPaid(o)
	return fmt.Sprint(o.paid().send(t, s.urls[inEast])["gid"])
}

// repeatCalls sends each finished transfer's tries to their homes again, and its applies to both regions.
// The coordinator would answer a retry without calling a branch.
func (c *credits) repeatCalls(t *testing.T, finished []creditTransfer) {
	t.Helper()
	for _, x := range finished {
		for _, b := range c.branches(x, c.urls[x.from], c.urls[1-x.from]) {
			try(t, x.gid(), b)
			var payload object
			must(t, json.Unmarshal(b.Payload, &payload))
			query := url.Values{"gid": {x.gid()}, "branch_id": {b.ID}, "op": {"apply"}, "trans_type": {"tcc"}}
			apply := apiCall{path: "/" + b.ID + "/apply?" + query.Encode(), body: payload, status: http.StatusOK, sign: func(r *http.Request, _ []byte) {
				r.Header.Set("Lockstep-Account-Slot", strconv.Itoa(barrier.SlotOf(fmt.Sprint(payload["user"]))))
				r.Header.Set("Lockstep-Account-Epoch", "1")
			}}
			for _, base := range c.urls {
				apply.send(t, base)
			}
		}
	}
}

// spanningTransfers are opened by the old release, and ended after the switch. The first of each payer commits.
var spanningTransfers = []creditTransfer{{inEast, 1}, {inWest, 2}, {inEast, 3}, {inWest, 4}}

func (c *credits) endSpanningTransfers(t *testing.T) {
	t.Helper()
	for i, x := range spanningTransfers {
		r := c.d.regions()[x.from]
		if c.held[x.from] -= x.amount; i >= len(owners) {
			r.abort(t, x.gid())
			continue
		}
		r.commit(t, x.gid(), client.Finished)
		c.expectCommitted(x)
		// Each region is the home of one of its holds, which ends with all of its rows.
		awaitForm(t, c.services, x.gid(), false)
	}
}

// replaceRows switches all participants. joined has each region's payment service.
func replaceRows(t *testing.T, old, current release, payments *paymentService, joined [2]*service, credits *credits) {
	d, all := payments.d, participants{payments.books, payments, credits}
	newestTransfer := func() string { return credits.finished[len(credits.finished)-1].gid() }

	t.Log("current release: a registration without --upgrade-format keeps the old form")
	wantText(t, current.run(t, 0, d.command("participant", "set", "credits")...), "every posting keeps its barrier rows")
	credits.work(t, "unswitched")
	oldTransfer, oldPayment := newestTransfer(), payments.payOnce(t, "unswitched")
	awaitForm(t, credits.services, oldTransfer, false)
	awaitForm(t, joined, oldPayment, false)

	t.Log("current release: after the switch, new postings have no barrier rows, and earlier holds and retries end correctly")
	for _, name := range []string{"payments", "gateway", "credits"} {
		wantText(t, current.run(t, 0, d.command("participant", "set", name, "--upgrade-format")...), "postings have no barrier rows")
	}
	credits.work(t, "switched")
	awaitForm(t, credits.services, newestTransfer(), true)
	awaitForm(t, joined, payments.payOnce(t, "switched"), true)
	credits.endSpanningTransfers(t)
	credits.repeatCalls(t, slices.Concat(credits.finished, spanningTransfers[:len(owners)]))
	all.check(t)
	awaitForm(t, credits.services, oldTransfer, false)
	awaitForm(t, joined, oldPayment, false)
	current.run(t, 0, d.command("drift", "verify")...)

	t.Log("old release: it refuses the databases")
	for _, s := range slices.Concat(joined[:], credits.services[:]) {
		kill(s)
		wantText(t, old.run(t, 1, s.argv...), "the replicated accounts schema", "found format version 4")
	}
}
