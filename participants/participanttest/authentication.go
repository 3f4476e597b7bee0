package participanttest

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/localca"
)

// checkAuthentication repeats the coordinator's calls as other callers.
func (r *run) checkAuthentication() error {
	if r.target.Certificate == nil {
		return nil
	}
	imitation, err := selfSigned(r.target.Certificate)
	if err != nil {
		return fmt.Errorf("make a self-signed certificate: %w", err)
	}
	report := func(caller string, cert *tls.Certificate) {
		f := Finding{Check: caller + " cannot act as the coordinator", Verdict: Pass}
		if err := r.rejects(cert); err != nil {
			f.Verdict, f.Why = Fail, err.Error()
		}
		r.report.Findings = append(r.report.Findings, f)
	}
	report("a caller without a certificate", nil)
	report("a self-signed certificate with the same names", imitation)
	if r.target.OtherCertificate != nil {
		report("another certificate of the same CA", r.target.OtherCertificate)
	} else {
		r.report.Findings = append(r.report.Findings, Finding{"another certificate of the same CA cannot act as the coordinator", NotChecked, "no other certificate was given"})
	}
	return r.ctx.Err()
}

func (r *run) rejects(cert *tls.Certificate) error {
	target := r.target
	target.Certificate = cert
	other, err := newRun(r.ctx, target)
	if err != nil {
		return err
	}
	defer other.close()
	other.offer = r.offer
	var errs []error
	expect := func(what string, a answer) {
		if !a.rejected() {
			errs = append(errs, fmt.Errorf("%s is answered %s, want 401 or 403", what, a))
		}
	}
	ops := []string{barrier.OpConfirm, barrier.OpCancel}
	if !target.Unfenced {
		ops = append(ops, barrier.OpTry)
	}
	if target.RegionURL != "" && isHTTP(target.Confirm) && r.probes().Apply {
		if ops = append(ops, branch.OpApply); r.probes().Hold {
			ops = append(ops, branch.OpHold)
		}
	}
	for _, op := range ops {
		gid := r.gid()
		if err := r.want(gid, barrier.OpTry, http.StatusOK); err != nil {
			return errors.Join(append(errs, err)...)
		}
		if !target.Unfenced {
			r.raised[barrier.SlotOf(gid)] = true
			expect(op+" with a higher epoch", other.send(r.newCall(gid, op, r.epoch()+1)))
		}
		if op != barrier.OpTry {
			expect(op+" without an epoch", other.send(r.newCall(gid, op, 0)))
		}
		// This fails if the call raised the epoch or confirmed the branch.
		errs = append(errs, r.want(gid, barrier.OpCancel, http.StatusOK))
	}
	if r.offer != "" {
		if answers, err := other.sendBatch([]call{r.newCall(r.gid(), barrier.OpCancel, r.epoch())}); err != nil {
			expect("a batch", answer{text: err.Error()})
		} else {
			expect("a batch", answers[0])
		}
	}
	if target.RegionURL == "" {
		return errors.Join(errs...)
	}
	for _, path := range append(slices.Clone(branch.RegionPaths), "/lockstep/read") {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			if status, _, err := other.region(method, path, nil); err != nil {
				expect(method+" "+path, answer{text: err.Error()})
			} else if status != http.StatusNotFound && status != http.StatusMethodNotAllowed {
				expect(method+" "+path, answer{status, http.StatusText(status)})
			}
		}
	}
	return errors.Join(errs...)
}

// rejection matches the errors of a rejected batch or handshake. In TLS 1.3 the reset can overtake the server's alert.
var rejection = regexp.MustCompile(`^40[13] |code = (Unauthenticated|PermissionDenied)|remote error: tls|connection reset|broken pipe`)

func (a answer) rejected() bool {
	return a.status == http.StatusUnauthorized || a.status == http.StatusForbidden ||
		(a.status == 0 || a.status == http.StatusServiceUnavailable) && rejection.MatchString(a.text)
}

func selfSigned(model *tls.Certificate) (*tls.Certificate, error) {
	if len(model.Certificate) == 0 {
		return nil, errors.New("the target's certificate is empty")
	}
	leaf, err := x509.ParseCertificate(model.Certificate[0])
	if err != nil {
		return nil, err
	}
	forged, err := localca.Issue(nil, leaf)
	if err != nil {
		return nil, err
	}
	return &forged.Pair, nil
}

func (t Target) tlsConfig() *tls.Config {
	config := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: t.RootCAs}
	if t.Certificate != nil { // Present it even if the server asks for another CA.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return t.Certificate, nil }
	}
	return config
}

func (t Target) httpClient() *http.Client {
	client := &http.Client{Timeout: t.Timeout}
	if t.RootCAs != nil || t.Certificate != nil {
		client.Transport = &http.Transport{TLSClientConfig: t.tlsConfig(), Proxy: http.ProxyFromEnvironment}
	}
	return client
}
