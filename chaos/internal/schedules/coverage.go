package schedules

import (
	"regexp"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/internal/alter"
)

// This file lists the exceptions of the drift sweep. Any other change must be found and repaired automatically,
// so a new table or column fails the sweep until scans cover it.

type rule struct {
	// changes is a regular expression for TABLE/COLUMN or TABLE/DELETE.
	changes string
	// rows is a SQL condition on the row t. {schema} stands for its table's schema.
	rows string
}

const (
	allRows   = "TRUE"
	noRows    = "FALSE"
	ofBranch  = " o WHERE o.gid = t.gid AND o.branch_id = t.branch_id"
	hasRow    = "EXISTS (SELECT FROM {schema}.barrier" + ofBranch
	rowIsLost = `\.barrier/(DELETE|gid|branch_id|op|barrier_id)$`
)

// harmless changes need no finding. The sweep runs when all transactions and handovers have finished, and the arguments assume that.
// TestHarmlessAlterations in participants/replicated checks those about calls and handovers.
var harmless = []rule{
	// Nothing reads it.
	{`\.barrier/update_time$`, allRows},
	// Without its try row, a confirmed branch looks as it does in a replica, and its entry answers a late try.
	// A try that has not ended here has left with its slot, and the region that ended it hands over the result.
	{rowIsLost, "t.op = 'try' AND t.reason = 'try' AND NOT " + hasRow + " AND o.op = 'cancel')"},
	{`\.lockstep_touched/`, "NOT " + hasRow + " AND o.op <> 'try')"},
	// Recovery reads the durability only of transactions with an open try.
	{`\.lockstep_touched/durability$`, allRows},
	// A voided entry is part of no balance. Without it, the branch looks like a copied cancel, whose barrier rows refuse a late try.
	{`^lockstep_entry/(DELETE|participant)$`, "t.state = 'voided'"},
	// A release is needed until it is adopted and its holds have ended. The slot's next release deletes it anyway.
	{`\.lockstep_released/DELETE$`, "t.let_go = 0"},
	// A digest that is wrong or missing differs from the other region's, so the next handover computes it again from the records.
	{`^lockstep_slot/`, allRows},
	// A cursor's anchor names its own key and the source's row. A handover starts over if either is wrong, and replaces the epoch.
	{`^lockstep_cursor/`, allRows},
	// Before each use, booking recounts from a number that is missing, too low or above the book's. If a number within the book's
	// hides a missing batch, the count of gateway_booked stops booking. See TestAnAlteredCountOfVerifiedBatchesIsCountedAgain.
	{`^gateway_verified/`, allRows},
	// The service derives the rows again from the accounts, in the background and before each settlement.
	// See TestALostOrAlteredOutboxRowDoesNotShortenAPayout.
	{`_outbox/`, allRows},
	// A page derives its items from the accounts, and a background walk restores the rows. No decision about money reads them.
	// See TestTheListsAreCompleteInANewRegionAndAfterABackfill.
	{`_listing/`, allRows},
	// Compaction skips the row, and continues with later ones. See TestAWrongTimeDelaysOnlyItsOwnRow.
	{`\.barrier/create_time$`, allRows},
}

// stopping changes are found by the coordinators' check of the database, which then refuses every call until it is recovered.
// No other row could be scanned or repaired meanwhile, so the sweep leaves them out. See TestAnAlteredStoreRowStopsTheDatabase.
var stopping = []rule{{`\.lockstep_store/`, allRows}}

// Findings must name the altered column, except after these changes.
var (
	// keyChanges make a row disappear, so the finding names the row as missing. An altered outcome line is a missing confirm row.
	keyChanges = regexp.MustCompile(`/(DELETE|participant|gid|branch_id|op|barrier_id|name)$|_(account|record|booked|definition)/id$|_fence/slot$|^lockstep_outcome/`)
	// onlyChecksummed columns have no second record, so the finding names the stored and the computed checksum.
	onlyChecksummed = regexp.MustCompile(`^lockstep_entry/(changed_ms|risk_epoch|payload)$|^lockstep_account/record$`)
)

// reviewed changes may be quarantined. The operator then deletes the altered row, and restores the original from a backup.
var reviewed = []rule{
	// Lowering either could admit a stale call.
	{`\.lockstep_fence/(epoch|floor_ms)$`, allRows},
	// Only that row proved that the slot's accounts had arrived.
	{`\.lockstep_fence/DELETE$`, "NOT t.copied AND t.epoch >= 200"},
	// A higher version may be a newer release's.
	{`_format/version$`, allRows},
	// A snapshot has no second copy.
	{`\.lockstep_released/`, allRows},
	// Lockstep deletes no row with an unknown key, because it may be the only trace of a payment.
	{`^(lockstep_account|shop_account|gateway_record)/id$|^lockstep_entry/(gid|branch_id)$|\.barrier/gid$`, allRows},
	// An invalid row, or half of a cancel, does not prove which calls have run.
	{`\.barrier/(id|trans_type|reason)$`, allRows},
	{rowIsLost, "t.op <> 'confirm'"},
	// An account without postings exists in no other region.
	{`^(lockstep_account|shop_account|gateway_record)/`, "NOT EXISTS (SELECT FROM lockstep_entry o WHERE o.account = t.id AND o.state = 'posted')"},
}

// alteredValues replaces the default alteration of a column. A low watermark in the past is what cleanup leaves.
var alteredValues = map[string]string{"floor_ms": "extract(epoch FROM now() + interval '1 day') * 1000"}

// rowsUnder returns the SQL condition for the rows in which some rule covers a change.
func rowsUnder(rules []rule, c alter.Change) string {
	schema, _, _ := strings.Cut(c.Table, ".")
	condition := noRows
	for _, r := range rules {
		if !regexp.MustCompile(r.changes).MatchString(c.String()) {
			continue
		}
		if r.rows == allRows {
			return allRows
		}
		condition += " OR " + strings.ReplaceAll(r.rows, "{schema}", schema)
	}
	return condition
}
