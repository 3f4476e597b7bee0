package planning

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file sends the requests of package region/plans.

const (
	// requestTimeout is longer than a sidecar waits for its application, so that the client gets the sidecar's error.
	requestTimeout = 3 * time.Second
	maxAnswerBytes = 8 << 20
	// maxMergedBytes bounds a payload that shares a request with others, so that they fit the participant's limit together.
	maxMergedBytes = 4 << 10
)

// askInTurn returns the first region's plan. A plan depends only on the payload, so any region can make it.
func (p *Planner) askInTurn(ctx context.Context, participant *registry.Participant, regions []string, request plans.Request) (_ json.RawMessage, failures error) {
	for _, region := range regions {
		answer, err := p.ask(ctx, participant.Endpoints[region], request)
		switch {
		case err != nil:
		case answer.Invalid:
			return nil, invalidError{errors.New(answer.Error)}
		case answer.Plan == nil:
			err = errors.New(answer.Error)
		default:
			return answer.Plan, nil
		}
		failures = errors.Join(failures, fmt.Errorf("in %s: %w", region, err))
	}
	return nil, failures
}

// ask shares a request with concurrent calls for the same endpoint.
func (p *Planner) ask(ctx context.Context, endpoint string, request plans.Request) (plans.Answer, error) {
	if !strings.HasPrefix(endpoint, "http") {
		return plans.Answer{}, errors.New("it has no HTTP endpoint")
	}
	encoded, err := json.Marshal(request)
	if err != nil {
		return plans.Answer{}, err
	}
	key := string(encoded)
	post := func(ctx context.Context, requests []string) (map[string]plans.Answer, error) {
		return p.post(ctx, endpoint, requests)
	}
	var answers map[string]plans.Answer
	if len(key) > maxMergedBytes {
		answers, err = post(ctx, []string{key})
	} else {
		merger, _ := p.mergers.LoadOrStore(endpoint, &batching.Merger[plans.Answer]{Fetch: post, Timeout: requestTimeout})
		answers, _, err = merger.(*batching.Merger[plans.Answer]).Read(ctx, []string{key})
	}
	return answers[key], err
}

// post returns the answers by encoded request.
func (p *Planner) post(ctx context.Context, endpoint string, requests []string) (map[string]plans.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(endpoint, "/")+plans.Path, strings.NewReader("["+strings.Join(requests, ",")+"]"))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set(plans.PartsHeader, "true")
	request.Header["Idempotency-Key"] = nil // It is not sent, but lets net/http repeat the request if a pooled connection was closed.
	response, err := p.HTTP.Do(request)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes))
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return nil, err
	}
	var answers []plans.Answer
	if response.StatusCode != http.StatusOK || json.Unmarshal(body, &answers) != nil || len(answers) != len(requests) {
		return nil, fmt.Errorf("%s answered %d: %.300s", plans.Path, response.StatusCode, bytes.TrimSpace(body))
	}
	byRequest := make(map[string]plans.Answer, len(answers))
	for i, answer := range answers {
		byRequest[requests[i]] = answer
	}
	return byRequest, nil
}
