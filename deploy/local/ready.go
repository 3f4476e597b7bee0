package local

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

// Await polls until check succeeds. It gives up when the process or ctx has ended, or after limit.
func (p *Process) Await(ctx context.Context, limit time.Duration, check func() error) error {
	for deadline := time.Now().Add(limit); ; {
		err := check()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return p.withLog(fmt.Errorf("%s was not ready after %s (%w)", p.Name, limit, err))
		}
		select {
		case <-p.done:
			return p.endedEarly()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// AwaitHTTP waits until url answers 200.
func (p *Process) AwaitHTTP(ctx context.Context, url string, limit time.Duration) error {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	return p.Await(ctx, limit, func() error { return web.Request{Client: &client, URL: url}.Decode(ctx, nil) })
}

// AwaitTCP waits until addr accepts a connection.
func (p *Process) AwaitTCP(ctx context.Context, addr string, limit time.Duration) error {
	return p.Await(ctx, limit, func() error { return connect(addr) })
}

// AwaitText waits until the log has a text.
func (p *Process) AwaitText(ctx context.Context, text string, limit time.Duration) error {
	return p.Await(ctx, limit, func() error {
		log, err := os.ReadFile(p.Log)
		if err == nil && !strings.Contains(string(log), text) {
			return fmt.Errorf("it has not printed %q", text)
		}
		return err
	})
}

func connect(addr string) error {
	connection, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return err
	}
	return connection.Close()
}

func (p *Process) endedEarly() error {
	return p.withLog(fmt.Errorf("%s ended before it was ready (%v)", p.Name, p.Cmd.ProcessState))
}

// withLog adds the end of this start's output to an error.
func (p *Process) withLog(err error) error {
	text, readErr := os.ReadFile(p.Log)
	text = text[min(p.logStart, int64(len(text))):]
	return errors.Join(fmt.Errorf("%w; %s ends with: %s", err, p.Log, lastLines(maskPasswords(text))), readErr)
}

// lastLines returns up to 2,000 bytes. They begin with a whole line if one fits.
func lastLines(text []byte) []byte {
	text = bytes.TrimSpace(text)
	end := text[max(0, len(text)-2000):]
	if len(end) < len(text) {
		return end[bytes.IndexByte(end, '\n')+1:]
	}
	return end
}
