package compare

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file reads account digests from participants built on participants/replicated.

// ErrBadRequest means that a participant rejects a request, such as one with another release's cursor.
var ErrBadRequest = errors.New("the participant rejects the request")

// ErrNoPages means that a participant does not serve its accounts in pages.
var ErrNoPages = errors.New("the participant has no pages")

// accountSource is a participant's database in one region.
type accountSource struct {
	region, endpoint string
	// whole is the answer of a release that has no pages, and otherwise nil.
	whole map[string]*accountDigest
	// branches have findings from the comparison with the journal, and explained has their accounts.
	// Such a finding explains its entry. The account's entries are judged again after that repair.
	branches  map[[2]string]bool
	explained map[string]bool
}

// addSource records a participant's answer to CheckPath.
func (r *Scanner) addSource(rep *Report, at messages.Place, endpoint string, raw []byte) error {
	var answer struct {
		Paged    bool
		Accounts map[string]*accountDigest
	}
	if err := json.Unmarshal(raw, &answer); err != nil {
		return fmt.Errorf("decode the answer of "+protocol.Check+": %w", err)
	}
	if !answer.Paged && answer.Accounts == nil {
		return errors.New("the answer of " + protocol.Check + ` has no field "accounts"`)
	}
	source := &accountSource{region: at.Region, endpoint: endpoint, whole: answer.Accounts,
		branches: rep.branchesFound(at.Region, at.Participant), explained: map[string]bool{}}
	for i := range rep.Findings {
		if f := &rep.Findings[i]; f.Region == at.Region && f.Participant == at.Participant && f.Branch != "" {
			source.explained[f.Account] = true
		}
	}
	r.looked.sources[at] = source
	return nil
}

// openSource adds a participant's source in a region, and reports whether it has one. It notes a failure in the report.
func (r *Scanner) openSource(ctx context.Context, rep *Report, at messages.Place) bool {
	endpoint := r.Participants(at.Region)[at.Participant]
	if endpoint == "" || !r.answers(ctx, rep, at.Region, at.Participant, endpoint) {
		return false
	}
	raw, _, err := r.Call(ctx, rep, http.MethodGet, endpoint+messages.CheckPath, nil, nil)
	if err == nil {
		err = r.addSource(rep, at, endpoint, raw)
	}
	if err != nil {
		rep.Skip("accounts of %s in %s: %v", at.Participant, at.Region, err)
	}
	return err == nil
}

// listIDs returns a page of all ids, or of those that changed in a span. Its end may be 0.
func (r *Scanner) listIDs(ctx context.Context, rep *Report, source *accountSource, cursor string, changed messages.Span) (page messages.IDPage, err error) {
	if source.whole != nil {
		return messages.IDPage{IDs: slices.Collect(maps.Keys(source.whole)), Total: len(source.whole)}, nil
	}
	err = r.askSource(ctx, rep, source, map[string]any{"cursor": cursor, "changed_since": changed.From, "changed_before": changed.To}, &page)
	return page, err
}

// readDigests adds the digests of the accounts that exist. With shallow, the participant need not read their entries.
func (r *Scanner) readDigests(ctx context.Context, rep *Report, source *accountSource, ids []string, shallow bool, into map[string]*accountDigest) error {
	for page := range slices.Chunk(ids, messages.AccountsPerPage) {
		answer := struct{ Accounts map[string]*accountDigest }{source.whole}
		if source.whole == nil {
			if err := r.askSource(ctx, rep, source, map[string]any{"accounts": page, "shallow": shallow}, &answer); err != nil {
				return err
			}
		}
		for _, id := range page {
			into[id] = answer.Accounts[id]
		}
	}
	return nil
}

func (r *Scanner) askSource(ctx context.Context, rep *Report, source *accountSource, request, answer any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("encode a request to "+protocol.Check+": %w", err)
	}
	raw, status, err := r.Call(ctx, rep, http.MethodPost, source.endpoint+protocol.Check, body, nil)
	if status == http.StatusBadRequest {
		return fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	if hasNoPages(status) {
		return fmt.Errorf("%w: %w", ErrNoPages, err)
	}
	if err != nil {
		return err
	}
	if err := json.Unmarshal(raw, answer); err != nil {
		return fmt.Errorf("decode the answer of "+protocol.Check+": %w", err)
	}
	return nil
}

// screenedPage mirrors the type in participants/replicated. An older release answers with a page of all ids, without Screened.
type screenedPage struct {
	messages.IDPage
	Screened *int
}

// Screen has a database check one page of its balances, and compares the accounts that differ across the regions.
func (r *Scanner) Screen(ctx context.Context, rep *Report, at messages.Place, cursor string) (page screenedPage, err error) {
	source := &accountSource{region: at.Region, endpoint: r.Participants(at.Region)[at.Participant]}
	err = r.askSource(ctx, rep, source, map[string]any{"cursor": cursor, "screen": true}, &page)
	if err == nil && page.Screened != nil && len(page.IDs) > 0 {
		r.pagedScan(ctx, rep, at.Participant).comparePage(ctx, page.IDs, nil, true)
	}
	return page, err
}

// hasNoPages reports whether the status of POST /lockstep/check is that of a ledger or of an older release.
func hasNoPages(status int) bool {
	return status == http.StatusNotFound || status == http.StatusMethodNotAllowed
}
