// Package posting brings a branch at a participant into the state that its transaction's record requires.
//
// Decide is the only place outside the engine that builds a branch call. Runner inspects, decides, sends and reads back.
// Their callers choose the transactions and the pace. See docs/architecture.md.
package posting

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Goal is the state that a branch must reach. The caller answers for it: Decide does not read the transaction's phase,
// because a settlement posts transactions that their owner has aborted.
type Goal int

const (
	// Posted means that a TCC branch is confirmed, a saga's action has run, or a message is delivered.
	Posted Goal = iota
	// Held means that the try of a TCC branch has run.
	Held
	// Released means that the branch is cancelled or compensated.
	Released
)

// Record is one branch of a transaction in one database.
type Record struct {
	Tx     *txn.State
	Branch *txn.Branch
	Goal   Goal
	Site
	// Effects order and describe the record. They are empty unless Runner.Describe has found them.
	Effects []protocol.Effect
}

// Site is a database that must have a branch.
type Site struct {
	Participant, Region string
	// Endpoint is where the database can be inspected, or "". Path is the branch's address without the endpoint.
	Endpoint, Path string
	// Apply is the address that posts the branch here. It is "" without replicas: the calls then go to the branch's own addresses.
	Apply string
	// Home means that the database is the account's home.
	Home bool
	// Slot and Epoch are the transaction's. If AccountEpoch is 0, the invoker resolves the account's slot and epoch.
	Slot, AccountSlot   int
	Epoch, AccountEpoch uint64
}

func (r *Record) String() string {
	text := fmt.Sprintf("branch %s at %s in %s", r.Branch.ID, r.Participant, r.Region)
	if r.Participant == "" {
		text = fmt.Sprintf("branch %s", r.Branch.ID)
	}
	for _, e := range r.Effects {
		verb := "credit"
		if e.Debit {
			verb = "debit"
		}
		text += fmt.Sprintf(" (%s %s by %d)", verb, e.Account, e.Amount)
	}
	return text
}

func (r *Record) isMessage() bool { return r.Branch.Message || r.Tx.Mode == txn.ModeMsg }

// Compare puts debits before credits and homes before replicas, so that insufficient funds stop a run before it credits anybody.
func Compare(a, b *Record) int { return a.rank() - b.rank() }

func (r *Record) rank() (n int) {
	if !slices.ContainsFunc(r.Effects, func(e protocol.Effect) bool { return e.Debit }) {
		n += 2
	}
	if !r.Home {
		n++
	}
	return n
}

// Routed returns the record of a branch whose calls go wherever the invoker routes them. epoch is that of the transaction's slot.
func Routed(tx *txn.State, b *txn.Branch, goal Goal, epoch slot.Epoch) Record {
	return Record{Tx: tx, Branch: b, Goal: goal, Site: Site{Slot: slot.Of(string(tx.Gid)), Epoch: uint64(epoch)}}
}

// Replica returns the record that posts a branch of a transaction in slot n in one region, whether that is its home or not.
// ok is false if the participant is not registered, or keeps no replica there.
func Replica(table *registry.Table, tx *txn.State, b *txn.Branch, n int, region string) (_ Record, ok bool) {
	part, path := table.Split(b.Confirm)
	if b.Message || part == nil || part.Can == nil || !part.Can.Apply {
		return Record{}, false
	}
	site := Site{Participant: part.Name, Region: region, Path: path, Apply: applyAddress(part, region, path), Slot: n}
	if site.Apply == "" {
		return Record{}, false
	}
	site.AccountSlot = table.AccountSlot(b.Confirm, b.Account, b.Payload, n)
	return Record{Tx: tx, Branch: b, Site: site}, true
}

// applyAddress uses the participant's own endpoint, which chooses among its databases.
func applyAddress(part *registry.Participant, region, confirmPath string) string {
	path := protocol.Sibling(confirmPath, protocol.OpConfirm, protocol.OpApply)
	if path == "" || part.Endpoints[region] == "" {
		return ""
	}
	return strings.TrimSuffix(part.Endpoints[region], "/") + path
}

// Deployment is one view of the participants and the slots' owners.
type Deployment struct {
	Table  *registry.Table
	Owners *slot.Map
	// Regions are in the order of their indexes.
	Regions []string
}

// Locate returns a record with the goal Posted for each database that must have a branch: its account's home, and every replica.
// It returns nothing for a message or a branch without an address, and a *Stop if the participant cannot be inspected.
func (d Deployment) Locate(tx *txn.State, b *txn.Branch) ([]Record, error) {
	address := b.Confirm
	if tx.Mode == txn.ModeSaga {
		address = b.Try
	}
	n := slot.Of(string(tx.Gid))
	base := Routed(tx, b, Posted, d.Owners[n].Epoch)
	if address == "" || base.isMessage() {
		return nil, nil
	}
	part, path := d.Table.Split(address)
	if part == nil || part.Can == nil || !part.Can.Tries {
		return nil, &Stop{Uninspectable, &base}
	}
	base.Path, base.AccountSlot = path, d.Table.AccountSlot(address, b.Account, b.Payload, n)
	database := part.DatabaseOf(base.AccountSlot)
	base.Participant = database.Name
	home := database.DataRegion(base.AccountSlot, d.Owners[base.AccountSlot], func(index int) string { return d.Regions[index-1] })
	var records []Record
	for _, region := range d.Regions {
		r := base
		r.Region, r.Home, r.Endpoint = region, region == home, strings.TrimSuffix(database.Endpoints[region], "/")
		if tx.Mode == txn.ModeTCC && part.EffectivePlacement() == registry.Replicated {
			r.Apply = applyAddress(part, region, path)
		}
		if r.Home || r.Apply != "" {
			records = append(records, r)
		}
	}
	return records, nil
}
