package invoke

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

const (
	probePath    = protocol.Probe
	probeTimeout = time.Second
	// probeKept is how long a destination's answer to a probe is reused.
	probeKept = time.Minute
)

// probed is a destination's last answer to a probe.
type probed struct {
	at     time.Time
	fenced bool
}

// Fenced reports whether a branch URL is known to belong to a participant that implements Lockstep's protocol.
// The evidence is its registration, an offer of batches in an earlier answer, or else its answer to a probe.
func (v *Invoker) Fenced(address string) bool {
	c := &engine.Call{URL: address, Op: txn.OpCancel}
	if v.cfg.Resolve != nil {
		if resolved, err := v.cfg.Resolve(c); err == nil && resolved.Fenced {
			return true
		}
	}
	d := v.destination(destinationOf(c))
	d.mu.Lock()
	offered, last := d.lane(c) != nil, d.probed
	d.mu.Unlock()
	if offered || time.Since(last.at) < probeKept {
		return offered || last.fenced
	}
	fenced, err := v.probe(address)
	if err != nil {
		v.cfg.Log.Debug("could not probe a participant", "err", err)
		return last.fenced
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.probed = probed{at: time.Now(), fenced: fenced}
	return fenced
}

// probe asks the host of an HTTP branch. It reports false for other protocols.
func (v *Invoker) probe(address string) (fenced bool, _ error) {
	branch, err := url.Parse(address)
	if err != nil || branch.Scheme != "http" && branch.Scheme != "https" {
		return false, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	target := &url.URL{Scheme: branch.Scheme, User: branch.User, Host: branch.Host, Path: probePath}
	a, err := v.send(ctx, http.MethodGet, target, http.Header{"User-Agent": {userAgent}}, nil)
	if err != nil {
		return false, err
	}
	var body struct{ Fenced bool }
	return a.fromLockstep() || a.status == http.StatusOK && json.Unmarshal(a.body, &body) == nil && body.Fenced, nil
}
