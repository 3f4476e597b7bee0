package reconcile

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	neturl "net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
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
	target, err := neturl.Parse(url)
	if err != nil {
		return nil, 0, err
	}
	client := protocol.Client{HTTP: r.client(target.Path), Header: http.Header{}, MaxBytes: 64 << 20}
	for k, v := range headers {
		client.Header.Set(k, v)
	}
	defer r.discount(rep, target.Host, time.Now())
	raw, err := client.Do(traced, method, url, body)
	status := http.StatusOK
	if answer, answered := errors.AsType[*protocol.StatusError](err); answered {
		raw, status = answer.Body, answer.Code
		if why := refusal(status); why != nil {
			err = fmt.Errorf("%w: %w", why, err)
		}
	} else if err != nil {
		return nil, 0, late(ctx, heard.Load(), err)
	}
	if rep != nil {
		rep.Bytes += len(raw) + len(body)
	}
	return raw, status, err
}

// late makes a failure of an answer that has not come in the time that there is for it: whoever has heard the question works at it, and will
// take as long the next time.
func late(ctx context.Context, heard bool, err error) error {
	if heard && ctx.Err() == nil && os.IsTimeout(err) {
		return fmt.Errorf("%w: %w", errFailed, err)
	}
	return err
}
