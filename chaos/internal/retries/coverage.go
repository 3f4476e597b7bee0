package retries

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
	hasEntry  = "EXISTS (SELECT FROM lockstep_entry" + ofBranch + ")"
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
	// The source checks a cursor against its own row, and starts over if it is wrong or missing. Each handover replaces the epoch.
	{`^lockstep_cursor/(DELETE|participant|source|row_id|anchor|released)$`, allRows},
	// Before each use, booking recounts from a number that is missing, too low or above the book's. If a number within the book's
	// hides a missing batch, the count of gateway_booked stops booking. See TestAnAlteredCountOfVerifiedBatchesIsCountedAgain.
	{`^gateway_verified/`, allRows},
}

// undetected changes can do harm, and no scan finds them. The sweep leaves them out, and counts them in its result.
var undetected = []rule{
	// Without a format marker, compaction and some handovers stop until the participant restarts.
	{`_format/`, allRows},
	// Coordinators check this table instead. A lost identity or a lost commit stops the whole database until it is recovered.
	{`\.lockstep_store/`, allRows},
	// A time in the future delays the compaction of all later rows.
	{`\.barrier/create_time$`, allRows},
	// A payment whose row is lost in the merchant's home is not booked until its order is written again.
	{`_outbox/`, allRows},
	// A compacted branch can run again. The table has no checksum.
	{`^lockstep_outcome/`, allRows},
	// A cursor that is given to another slot makes that slot's handover skip older cancels.
	{`^lockstep_cursor/slot$`, allRows},
	// Without a cancel that a handover has copied, a late try succeeds. The remaining row looks like a hold that left with its slot.
	{`\.barrier/(DELETE|op)$`, "t.op = 'cancel' AND NOT " + hasEntry + " AND " + hasRow + " AND o.reason = 'try')"},
}

// reviewed changes may be quarantined. The operator then deletes the altered row, and restores the original from a backup.
var reviewed = []rule{
	// Lowering either could admit a stale call.
	{`\.lockstep_fence/(epoch|floor_ms)$`, allRows},
	// Only that row proved that the slot's accounts had arrived.
	{`\.lockstep_fence/DELETE$`, "NOT t.copied AND t.epoch >= 200"},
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
