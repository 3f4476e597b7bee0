package compare

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file compares the accounts and transfers of the reference ledger between regions.

// ledgerAccount and damagedTransfer mirror the types in participants/ledger.
type ledgerAccount struct {
	Definition, Problem                 string
	Revision, Balance, Old              int64
	Pending, Local, Rewritable, Unsound bool
	Differences                         []rowdiff.Difference
}

type damagedTransfer struct {
	ID, Account, Problem, Movement string
	Recent, Orphaned               bool
}

// defined reports whether the account's definition can be the source of a repair.
func (a *ledgerAccount) defined() bool {
	return a != nil && !a.Local && (a.Revision > 0 || a.Problem == "")
}

// differences compares an account, which may be missing, with its source.
func (a *ledgerAccount) differences(source *ledgerAccount) []rowdiff.Difference {
	switch {
	case a == nil:
		return []rowdiff.Difference{rowdiff.Lost("account (row)")}
	case len(a.Differences) > 0:
		return a.Differences
	case a.Problem != "":
		return []rowdiff.Difference{rowdiff.Of("account", a.Problem, "its definition")}
	case !source.defined():
		return []rowdiff.Difference{rowdiff.Of("account (row)", rowdiff.Present, rowdiff.Missing)}
	case a.Definition != source.Definition:
		return []rowdiff.Difference{rowdiff.Of("definition (checksum)", a.Definition, source.Definition)}
	}
	return []rowdiff.Difference{rowdiff.Of("definition.revision", a.Revision, source.Revision)}
}

func (s *stateScan) account(region, id string) *ledgerAccount {
	if a := s.audits[region]; a != nil {
		return a.Ledger.Accounts[id]
	}
	return nil
}

// authority returns the region that an account's other copies must match. That is its home, unless the home has lost the
// account or could not adopt it.
func (s *stateScan) authority(id string) string {
	home := s.Owners[slot.Of(id)].Region
	own := s.account(home, id)
	if s.audits[home] == nil || own.defined() && !s.refused(home, id) {
		return home
	}
	for _, region := range s.Regions {
		if peer := s.account(region, id); region != home && peer.defined() && !s.refused(region, id) && (own != nil || peer.Revision > 0) {
			return region
		}
	}
	return home
}

func (s *stateScan) accounts(ctx context.Context, region string) error {
	if s.audits[region].Ledger.Accounts == nil {
		return nil
	}
	pending := map[string]bool{}
	for _, a := range s.audits {
		for id, account := range a.Ledger.Accounts {
			pending[id] = pending[id] || account.Pending
		}
	}
	for _, id := range slices.Sorted(maps.Keys(pending)) {
		from := s.authority(id)
		local, source := s.account(region, id), s.account(from, id)
		if !s.sameDefinition(region, from, id, pending[id]) || local.Balance == source.Balance || local.Old == source.Old {
			continue
		}
		if local.Unsound || source.Unsound || source.Problem != "" || s.reported[[2]string{"", id}] {
			s.undecided[id] = ""
		} else if err := s.postings(ctx, region, from, id); err != nil {
			return err
		}
	}
	for id, problem := range s.audits[region].Ledger.Other {
		f := s.report(region, id, "%s in %s: %s", id, region, problem)
		f.Gid = "auxiliary"
		findings.SetDifferences(f, rowdiff.Of("row", problem, "intact"))
	}
	return nil
}

// sameDefinition reports any problem with an account's definition. It returns true if the postings can be compared next.
func (s *stateScan) sameDefinition(region, from, id string, pending bool) bool {
	local, source := s.account(region, id), s.account(from, id)
	report := func(problem string) *findings.Finding {
		f := s.report(region, id, "account %s in %s: %s", id, region, problem)
		findings.SetDifferences(f, local.differences(source)...)
		return f
	}
	importing := func(problem string) {
		if f := report(problem); from != region && source.defined() {
			findings.Propose(f, "rebuild the account from its definition in "+from, findings.AccountRepair{Do: "import", Account: id, From: from})
		}
	}
	switch {
	case local != nil && local.Problem != "" && local.Rewritable:
		findings.Propose(report(local.Problem), "rewrite the account from its definition and entries", findings.AccountRepair{Do: "row", Account: id})
	case local != nil && local.Problem != "":
		if source.defined() || !local.Unsound || !s.reported[[2]string{region, id}] {
			importing(local.Problem)
		}
	case local != nil && local.Local && !source.defined():
		// Lockstep opens house and suspense accounts on demand. Any other account with an overdraft could create money.
		for peer := range s.audits {
			if !local.Rewritable && !strings.HasPrefix(id, "suspense:") && s.account(peer, id) == nil {
				report("it is not a wallet, and it does not exist in every region")
				break
			}
		}
	case s.audits[from] == nil:
		if len(s.rep.LeftOut) == 0 && len(s.Regions) > 1 {
			s.undecided[id] = ""
		}
	case from == region:
	case !source.defined():
		if local.defined() && source == nil {
			report("it is not open in its home, " + from + "; open it again, or delete it")
		}
	case local != nil && local.Definition == source.Definition && max(local.Revision, 1) == max(source.Revision, 1):
		return true
	case pending && len(s.rep.LeftOut) == 0:
		s.undecided[id] = "its opening or state is not replicated yet"
	case local == nil:
		importing("it is missing, but it is open in " + from)
	default:
		importing("its opening balance, currency, limits or state differ from those in " + from)
	}
	return false
}

// accountPostings are one account's postings by transfer id.
type accountPostings map[string]struct {
	Gid, Branch string
	Net         int64
	Recent      bool
}

// dropRepaired removes each duplicate posting together with the reversal that repaired it. Only the repaired region has the two,
// and the reversal can be recent while the duplicate is old.
func (all accountPostings) dropRepaired() {
	for id, reversal := range all {
		if duplicate, ok := strings.CutPrefix(id, "mend:"); ok && all[duplicate].Net == -reversal.Net {
			delete(all, id)
			delete(all, duplicate)
		}
	}
}

// postings explains why an account's balance differs between two regions. Recent branches are compared with the journal instead.
func (s *stateScan) postings(ctx context.Context, region, from, account string) error {
	var local, source accountPostings
	_, localErr := s.ask(ctx, region, "&account="+url.QueryEscape(account), &local)
	if _, err := s.ask(ctx, from, "&account="+url.QueryEscape(account), &source); err != nil || localErr != nil {
		return errors.Join(err, localErr)
	}
	local.dropRepaired()
	source.dropRepaired()
	var differing []string
	var net int64
	for _, id := range slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(local)), maps.Keys(source))))) {
		here, there := local[id], source[id]
		if here.Net == there.Net || here.Recent || there.Recent {
			continue
		}
		if moving, err := s.inFlight(ctx, cmp.Or(here.Gid, there.Gid), region, from); err != nil {
			return err
		} else if !moving {
			differing, net = append(differing, id), net+here.Net-there.Net
		}
	}
	if net == 0 {
		return nil // For example, a posting and its reversal exist in one region only.
	}
	for _, id := range differing {
		k := messages.BranchKey{Gid: cmp.Or(local[id].Gid, source[id].Gid), Branch: cmp.Or(local[id].Branch, source[id].Branch)}
		explained, valid, err := s.byJournal(ctx, id, k, region, from)
		if err != nil {
			return err
		}
		if explained {
			continue
		}
		f := s.report(region, account, "transfer %s changes account %s by %+d minor units in %s and by %+d in %s", id, account, local[id].Net, region, source[id].Net, from)
		findings.SetDifferences(f, rowdiff.Of("amount of transfer "+id, local[id].Net, source[id].Net))
		if f.Gid = id; valid && source[id].Net != 0 {
			findings.Propose(f, "copy the transfer from "+from, findings.AccountRepair{Do: "import", Account: account, Transfer: id, From: from})
		}
	}
	return nil
}

// byJournal reports the regions in which a transfer's branch differs from its decision, which outranks the home.
// valid means that nothing contradicts the transfer, so that it may be copied.
func (s *stateScan) byJournal(ctx context.Context, id string, k messages.BranchKey, regions ...string) (explained, valid bool, err error) {
	if k.Gid == "" {
		return false, true, nil
	}
	valid = id == k.Gid+":"+k.Branch
	for _, region := range regions {
		row, err := s.Row(ctx, s.rep, region, k.Gid)
		if err != nil {
			return false, false, err
		}
		if row.Row == nil {
			continue
		}
		valid = valid && row.Row.Phase.Commit()
		f, _, err := s.branchNow(ctx, s.rep, region, s.name, k.Gid, k.Branch, row.Row.FinishedAt)
		if err != nil {
			return false, false, err
		}
		if f != nil {
			s.found, explained = append(s.found, *f), true
		}
	}
	return explained, valid, nil
}

// inFlight reports whether a transaction exists and one of the regions has not applied it yet.
func (s *stateScan) inFlight(ctx context.Context, gid string, regions ...string) (bool, error) {
	if gid == "" {
		return false, nil
	}
	known, err := s.Known(ctx, s.rep, []string{gid}, "")
	if err != nil || known[gid] != messages.KnownFinished {
		return known[gid] != "", err
	}
	for _, region := range regions {
		row, err := s.Row(ctx, s.rep, region, gid)
		if err != nil || row.Row == nil || row.Row.Finish.Seq == 0 {
			return true, err
		}
		if tx, err := s.FinishedAt(ctx, region, gid, row.Row.FinishedAt); err != nil || tx != nil && !tx.Applied {
			return true, err
		}
	}
	return false, nil
}

// transfers reports damaged transfers. Any region's copy can repair one, because a transfer's digest proves it.
func (s *stateScan) transfers(ctx context.Context, region string) error {
	for _, t := range s.audits[region].Ledger.Damaged {
		var intact struct{ Movement string }
		from := ""
		for _, peer := range s.Regions {
			if peer != region && s.audits[peer] != nil && intact.Movement == "" {
				from = peer
				if _, err := s.ask(ctx, peer, "&transfer="+url.QueryEscape(t.ID), &intact); err != nil {
					return err
				}
			}
		}
		repairable := intact.Movement != ""
		// A branch's own finding restores its movement from the journal, but not the other columns.
		byJournal := s.reported[[2]string{region, t.ID}] || s.rep.Whole && t.Recent
		if byJournal && (!repairable || intact.Movement != t.Movement && !t.Orphaned) || !repairable && s.reported[[2]string{region, t.Account}] {
			s.undecided[t.Account] = ""
			continue
		}
		f := s.report(region, t.Account, "transfer %s in %s is damaged: %s", t.ID, region, t.Problem)
		if findings.SetDifferences(f, rowdiff.Of("transfer", t.Problem, "intact")); repairable && t.Movement != intact.Movement {
			findings.SetDifferences(f, rowdiff.JSON("transfer", t.Movement, intact.Movement)...)
		}
		if f.Gid = t.ID; repairable {
			findings.Propose(f, "copy the transfer from "+from, findings.AccountRepair{Do: "import", Account: t.Account, Transfer: t.ID, From: from})
		}
	}
	return nil
}
