package accountread

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file asks one endpoint of a participant for accounts.

var errNoHTTPEndpoint = errors.New("the participant has no HTTP endpoint in this region")

// homeAnswer is what one region has answered.
type homeAnswer struct {
	accounts map[string]homeAccount
	err      error
}

// homeAccount is an account in its home. Its State is empty elsewhere.
type homeAccount struct {
	protocol.Reading
	// omitsHolds means that the participant does not say which accounts have holds.
	omitsHolds bool
}

// fetch fills in values from one endpoint. The result may have further accounts.
func (s *Server) fetch(ctx context.Context, endpoint string, values []*apipb.AccountValue) (map[string]homeAccount, error) {
	if !strings.HasPrefix(endpoint, "http") {
		return nil, errNoHTTPEndpoint
	}
	accounts := make([]string, len(values))
	for i, v := range values {
		accounts[i] = v.Account
	}
	found, err := s.readMerged(ctx, endpoint, accounts)
	if err != nil {
		return nil, err
	}
	for _, v := range values {
		v.Value = found[v.Account].State
	}
	return found, nil
}

// readMerged is ask in a request that concurrent reads share.
func (s *Server) readMerged(ctx context.Context, endpoint string, accounts []string) (map[string]homeAccount, error) {
	ask := func(ctx context.Context, accounts []string) (map[string]homeAccount, error) {
		return s.ask(ctx, endpoint, accounts)
	}
	merger, _ := s.mergers.LoadOrStore(endpoint, &batching.Merger[homeAccount]{Fetch: ask, Timeout: regionTimeout})
	ctx, cancel := context.WithTimeout(ctx, regionTimeout)
	defer cancel()
	found, shared, err := merger.(*batching.Merger[homeAccount]).Read(ctx, accounts)
	if _, unreachable := errors.AsType[*url.Error](err); err != nil && shared && !unreachable {
		return ask(ctx, accounts) // The cause may be another read's account, or the size of the merged answer.
	}
	return found, err
}

func (s *Server) ask(ctx context.Context, endpoint string, accounts []string) (map[string]homeAccount, error) {
	// Idempotency-Key is not sent. It lets net/http resend the read if a pooled connection was closed.
	header := http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": nil}
	if s.Do != nil && survival.AnyStrict(s.Owners()) {
		header.Set(protocol.ListHoldsHeader, "true")
	}
	client := protocol.Client{HTTP: s.HTTP, Endpoint: endpoint, Header: header, MaxBytes: maxAnswerBytes}
	var answer json.RawMessage
	if err := client.Post(ctx, protocol.Read, accounts, &answer); err != nil {
		return nil, err
	}
	return decodeAccounts(answer, accounts)
}

// decodeAccounts reads either form of the answer; see protocol.ListHoldsHeader.
func decodeAccounts(answer json.RawMessage, accounts []string) (map[string]homeAccount, error) {
	found := make(map[string]homeAccount, len(accounts))
	if bytes.HasPrefix(answer, []byte("[")) {
		var readings []protocol.Reading
		if err := json.Unmarshal(answer, &readings); err != nil {
			return nil, fmt.Errorf("decode the accounts and their holds: %w", err)
		}
		for _, reading := range readings {
			found[reading.Account] = homeAccount{Reading: reading}
		}
		return found, nil
	}
	var states map[string]json.RawMessage
	if err := json.Unmarshal(answer, &states); err != nil {
		return nil, fmt.Errorf("decode the accounts: %w", err)
	}
	for _, account := range accounts {
		found[account] = homeAccount{Reading: protocol.Reading{Account: account, State: states[account]}, omitsHolds: true}
	}
	return found, nil
}
