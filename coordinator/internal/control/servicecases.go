package control

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file reads and resolves the day-end cases that the payment service keeps. Any region's endpoint serves all of them.

const (
	serviceCasesPath  = "/day-end/cases"
	serviceCasePrefix = "pay-"
)

var serviceCaseID = regexp.MustCompile(`^` + serviceCasePrefix + `[0-9a-f]+$`)

// askCaseKeepers sends a request to each participant that may keep cases, and returns the answers of those that do.
func (s Support) askCaseKeepers(ctx context.Context, method, path string, body []byte) (answers [][]byte, _ error) {
	if s.Arbiter == nil {
		return nil, nil
	}
	all, err := s.Participants(ctx)
	if err != nil {
		return nil, fmt.Errorf("look for the payment service: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for _, p := range all {
		endpoint := p.Endpoints[s.Region]
		if p.Format != format.JoinedGateway.Version || !strings.HasPrefix(endpoint, "http") {
			continue
		}
		answer, err := s.callParticipant(ctx, method, endpoint, serviceCasesPath+path, body)
		switch {
		case err == nil:
			answers = append(answers, answer)
		case !adminclient.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed):
			return nil, caseError(p.Name, err)
		}
	}
	return answers, nil
}

// caseError passes a refusal on in the service's words.
func caseError(participant string, err error) error {
	var problem struct{ Title, Detail string }
	answer, ok := errors.AsType[*protocol.StatusError](err)
	if ok && answer.Code < http.StatusInternalServerError && json.Unmarshal(answer.Body, &problem) == nil {
		return &Error{Code: Conflict, Err: errors.New(cmp.Or(problem.Detail, problem.Title, http.StatusText(answer.Code)))}
	}
	return &Error{Code: Unavailable, Err: fmt.Errorf("participant %s: %w", participant, err)}
}

// addServiceCases reports whether any participant keeps cases.
func (s Support) addServiceCases(ctx context.Context, filter CaseFilter, list *CaseList) (bool, error) {
	query := url.Values{"channel": {filter.Channel}, "day": {filter.Day}, "all": {strconv.FormatBool(filter.All)}}
	answers, err := s.askCaseKeepers(ctx, http.MethodGet, "?"+query.Encode(), nil)
	for _, answer := range answers {
		var part CaseList
		if err := json.Unmarshal(answer, &part); err != nil {
			return false, fmt.Errorf("decode the payment service's cases: %w", err)
		}
		room := maxListedCases - len(list.Cases)
		list.More = list.More || part.More || len(part.Cases) > room
		list.Cases = append(list.Cases, part.Cases[:min(room, len(part.Cases))]...)
	}
	return len(answers) > 0, err
}

func (s Support) serviceCase(ctx context.Context, method, id string, body []byte) (f *dayend.Finding, _ error) {
	answers, err := s.askCaseKeepers(ctx, method, "/"+id, body)
	if err != nil {
		return nil, err
	}
	if len(answers) == 0 {
		return nil, &Error{Code: NotFound, Err: fmt.Errorf("no payment service has case %s", id)}
	}
	err = json.Unmarshal(answers[0], &f)
	return f, err
}

func (s Support) resolveServiceCase(ctx context.Context, a Actor, req SettleCaseRequest) (f *dayend.Finding, _ error) {
	if strings.TrimSpace(req.Reason) == "" {
		return nil, invalid("reason", "it is required for the audit log")
	}
	action := cmp.Or(req.Action, "close")
	body, err := json.Marshal(map[string]string{"action": action, "reason": req.Reason, "for": a.Name})
	if err != nil {
		return nil, err
	}
	err = s.audited(ctx, a, "resolve-case", fmt.Sprintf("%.20s %s: %.200s", action, req.ID, req.Reason), func() (err error) {
		f, err = s.serviceCase(ctx, http.MethodPost, req.ID, body)
		return err
	})
	return f, err
}
