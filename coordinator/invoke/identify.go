package invoke

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file asks a service that is not registered whether it is a replicated participant under another address.

// identified is an endpoint's last answer.
type identified struct {
	at           time.Time
	isReplicated bool
}

// IsReplicated reports whether an endpoint serves a database that is registered as replicated. Any other answer means no.
// It fails only if the endpoint has never answered. The request obeys the allow-list, as a branch call does.
func (v *Invoker) IsReplicated(ctx context.Context, endpoint string) (bool, error) {
	d := v.destination(destinationOf(&engine.Call{URL: endpoint + "/service/Method"}))
	d.mu.Lock()
	last, isKnown := d.identified[endpoint]
	d.mu.Unlock()
	if isKnown && time.Since(last.at) < probeKept {
		return last.isReplicated, nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	isReplicated, mayBecome, err := v.identify(ctx, endpoint)
	switch {
	case err != nil && isKnown:
		v.cfg.Log.Debug("could not identify a participant again; its last answer applies", "err", err)
		isReplicated = last.isReplicated
	case err != nil:
		return false, err
	}
	answer := identified{isReplicated: isReplicated}
	if !mayBecome {
		answer.at = time.Now()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.identified == nil {
		d.identified = map[string]identified{}
	}
	d.identified[endpoint] = answer
	return isReplicated, nil
}

// identify makes a POST only to a service whose probe says that it can keep replicas. mayBecome means that it is not registered so yet.
func (v *Invoker) identify(ctx context.Context, endpoint string) (isReplicated, mayBecome bool, _ error) {
	var can registry.Capabilities
	status, body, err := v.route(ctx, http.MethodGet, endpoint, protocol.Probe, nil)
	if err != nil || status != http.StatusOK || json.Unmarshal(body, &can) != nil || !can.Apply {
		return false, false, err
	}
	route := storecheck.Path
	if can.Databases > 1 {
		route = slot.DatabasePath(0, can.Databases) + route
	}
	request, err := json.Marshal(storecheck.Request{Do: storecheck.DoCheck})
	if err != nil {
		return false, false, err
	}
	var report storecheck.Report
	status, body, err = v.route(ctx, http.MethodPost, endpoint, route, request)
	if err == nil && status == http.StatusInternalServerError {
		err = fmt.Errorf("it could not read its database: %s", text(body))
	}
	isReplicated = err == nil && status == http.StatusOK && json.Unmarshal(body, &report) == nil && report.Identity.Region != ""
	return isReplicated, !isReplicated, err
}

// temporaryStatuses may come from a proxy or a starting service, and so say nothing about that service.
var temporaryStatuses = []int{http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}

// route requests one of a participant's routes over HTTP or gRPC.
func (v *Invoker) route(ctx context.Context, method, endpoint, route string, body []byte) (status int, _ []byte, _ error) {
	target := endpoint + route
	if !registry.IsHTTP(endpoint) {
		target = route
	}
	request, err := http.NewRequestWithContext(ctx, method, target, io.NopCloser(bytes.NewReader(body)))
	if err != nil {
		return 0, nil, err
	}
	if registry.IsHTTP(endpoint) {
		a, err := v.send(ctx, method, request.URL, http.Header{"User-Agent": {userAgent}}, body)
		if err == nil && slices.Contains(temporaryStatuses, a.status) {
			err = errors.New(a.code())
		}
		return a.status, a.body, err
	}
	response, err := v.RouteOverGRPC(endpoint, request)
	if err != nil {
		return 0, nil, err
	}
	a, err := readAnswer(response)
	return a.status, a.body, err
}
