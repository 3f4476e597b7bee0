package reconcile

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// call asks a participant. The status is 0 where it has not answered.
func (r *Reconciler) call(ctx context.Context, rep *Report, method, url string, body []byte, headers map[string]string) (answer []byte, status int, err error) {
	_, address, _ := strings.Cut(url, "://")
	host, _, _ := strings.Cut(address, "/")
	err = r.silence.guard(ctx, host[strings.LastIndexByte(host, '@')+1:], func(ctx context.Context) (err error) {
		answer, status, err = r.exchange(ctx, rep, method, url, body, headers)
		return err
	})
	return answer, status, err
}

// exchange sends one request.
func (r *Reconciler) exchange(ctx context.Context, rep *Report, method, url string, body []byte, headers map[string]string) ([]byte, int, error) {
	var heard atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(w httptrace.WroteRequestInfo) { heard.Store(w.Err == nil) }})
	req, err := http.NewRequestWithContext(traced, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, 0, err
	}
	for k, v := range headers {
		req.Header.Set(k, v)
	}
	defer r.discount(rep, req.URL.Host, time.Now())
	resp, err := r.client(req.URL.Path).Do(req)
	if err != nil {
		return nil, 0, late(ctx, heard.Load(), err)
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, 64<<20))
	if rep != nil {
		rep.Bytes += len(raw) + len(body)
	}
	switch {
	case err != nil:
		err = late(ctx, true, err)
	case resp.StatusCode != http.StatusOK:
		err = fmt.Errorf("%s: %s: %s", url, resp.Status, strings.TrimSpace(strings.ToValidUTF8(string(raw[:min(len(raw), 300)]), "?")))
		if why := refusal(resp.StatusCode); why != nil {
			err = fmt.Errorf("%w: %w", why, err)
		}
	}
	return raw, resp.StatusCode, err
}

// late makes a failure of an answer that has not come in the time that there is for it: whoever has heard the question works at it, and will
// take as long the next time.
func late(ctx context.Context, heard bool, err error) error {
	if heard && ctx.Err() == nil && os.IsTimeout(err) {
		return fmt.Errorf("%w: %w", errFailed, err)
	}
	return err
}
