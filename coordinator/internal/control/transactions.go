package control

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
)

// BulkMax limits the transactions in one bulk change.
const BulkMax = 1000

// fromAdmin converts a coordinator's refusal.
func fromAdmin(err error) error {
	refusal, ok := errors.AsType[*admin.Error](adminclient.Refusal(err))
	if !ok {
		return err
	}
	code := Code(refusal.Code)
	if !slices.Contains([]Code{Invalid, Forbidden, NotFound, Unavailable}, code) {
		code = Conflict
	}
	return &Error{Code: code, Err: refusal}
}

// Coordinators describes the coordinators of the local region.
func (s Support) Coordinators(ctx context.Context) (*admin.Status, error) {
	out := &admin.Status{}
	return out, fromAdmin(s.Local.Do(ctx, http.MethodGet, "/v1/status", nil, nil, out))
}

// Transactions returns one page of a region's transactions, or every region's for "*". filter holds the parameters of GET /v1/transactions.
func (s Support) Transactions(ctx context.Context, a Actor, region string, filter url.Values) (*admin.List, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	if region == "*" && s.Arbiter != nil {
		all, err := adminclient.ListRegions(s.File.Names(), filter, func(region string, filter url.Values) (*admin.List, error) {
			return s.Transactions(ctx, a, region, filter)
		})
		return all, fromAdmin(err)
	}
	out := &admin.List{}
	if region == "" || region == "*" || region == s.Region {
		return out, fromAdmin(s.Local.Do(ctx, http.MethodGet, "/v1/transactions", filter, nil, out))
	}
	if err := s.requireRegions(); err != nil {
		return nil, err
	}
	if err := s.inFile("region", region); err != nil {
		return nil, err
	}
	raw, err := s.Regions.Any(ctx, region, "/v1/transactions?"+filter.Encode(), nil)
	if adminclient.HasStatus(err, http.StatusBadRequest) {
		return nil, fromAdmin(err)
	}
	if err := (adminclient.Response{Body: raw, Err: err}).Decode(out); err != nil {
		return nil, err
	}
	for i := range out.Transactions {
		if a.Role == auth.RoleViewer { // The other region saw this coordinator's role.
			out.Transactions[i].Reason = access.Hide(out.Transactions[i].Reason)
			for n, account := range out.Transactions[i].Accounts {
				out.Transactions[i].Accounts[n] = admin.Account{ID: account.ID}
			}
		}
	}
	return out, adminclient.CheckSearched(filter, out)
}

// Transaction returns a transaction of any region, with its branches and its timeline.
func (s Support) Transaction(ctx context.Context, gid string) (*admin.Transaction, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	out := &admin.Transaction{}
	return out, fromAdmin(s.Local.Do(ctx, http.MethodGet, "/v1/transaction", url.Values{"gid": {gid}}, nil, out))
}

// RetryRequest makes the pending calls of transactions due now.
type RetryRequest struct {
	Gids []string `json:"gids"`
}

// ResolveRequest decides transactions that are in doubt.
type ResolveRequest struct {
	Gids []string `json:"gids"`
	// Decision is commit or abort.
	Decision string `json:"decision"`
	Reason   string `json:"reason"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Unverified also commits a rebuilt transaction whose holds may not belong to the failed region's commit.
	Unverified bool `json:"unverified,omitempty"`
}

// BulkResult has one item for each requested transaction, in order. A failure does not stop the others.
type BulkResult struct {
	Items  []BulkItem `json:"items"`
	Failed int        `json:"failed"`
}

// BulkItem has a transaction's status, or else the error.
type BulkItem struct {
	Gid    string `json:"gid"`
	Status string `json:"status,omitempty"`
	Error  string `json:"error,omitempty"`
	// Warning names the holds that a commit lacks, or could not check.
	Warning string `json:"warning,omitempty"`
}

// Retry retries transactions.
func (s Support) Retry(ctx context.Context, a Actor, req RetryRequest) (*BulkResult, error) {
	return s.bulk(ctx, a, req.Gids, http.MethodPost, "/v1/transaction/retry", url.Values{})
}

// Resolve resolves transactions.
func (s Support) Resolve(ctx context.Context, a Actor, req ResolveRequest) (*BulkResult, error) {
	query := url.Values{"decision": {req.Decision}, "reason": {req.Reason}}
	if req.Unverified {
		query.Set("unverified", "true")
	}
	switch {
	case req.Decision != "commit" && req.Decision != "abort":
		return nil, invalid("decision", "%q is not commit or abort", req.Decision)
	case req.DryRun:
		return s.bulk(ctx, a, req.Gids, http.MethodGet, "/v1/transaction/resolvable", query)
	case strings.TrimSpace(req.Reason) == "" || len(req.Reason) > 500:
		return nil, invalid("reason", "the audit requires a reason of 1 to 500 bytes")
	}
	return s.bulk(ctx, a, req.Gids, http.MethodPost, "/v1/transaction/resolve", query)
}

// bulk calls the local coordinator, which logs each change under the caller's name. That works without the arbiter.
func (s Support) bulk(ctx context.Context, a Actor, gids []string, method, path string, query url.Values) (*BulkResult, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	if len(gids) == 0 || len(gids) > BulkMax {
		return nil, invalid("gids", "give 1 to %d transactions, not %d", BulkMax, len(gids))
	}
	out := &BulkResult{Items: make([]BulkItem, len(gids))}
	var g errgroup.Group
	g.SetLimit(16)
	for i, gid := range gids {
		g.Go(func() error {
			ctx, cancel := s.within(ctx)
			defer cancel()
			query := maps.Clone(query)
			query.Set("gid", gid)
			var tx admin.Transaction
			err := s.Local.Do(ctx, method, path, query, nil, &tx)
			if out.Items[i] = (BulkItem{Gid: gid, Status: tx.Status, Warning: strings.Join(tx.Warnings, "; ")}); err != nil {
				out.Items[i].Error = err.Error()
			}
			return nil
		})
	}
	err := g.Wait()
	for _, item := range out.Items {
		if item.Error != "" {
			out.Failed++
		}
	}
	return out, err
}
