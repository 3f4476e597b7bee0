package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/channels"
)

func TestSimulateChannelsAndDownloadAStatement(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	callbacks := make(chan string, 10)
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { callbacks <- r.URL.Path }))
	defer service.Close()
	dir := filepath.Join(t.TempDir(), "new")
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	output, stdout := io.Pipe()
	exit := make(chan int, 1)
	go func() {
		exit <- run(ctx, []string{"simulate-channels", "--dir", dir, "--service", service.URL + "/east," + service.URL + "/west"}, stdout, os.Stderr)
		stdout.CloseWithError(errors.New("the command ended"))
	}()
	lines := bufio.NewReader(output)
	for _, want := range []string{"recon-alipay.yaml", "recon-card.yaml", "recon-card-backup.yaml", "recon-wechat.yaml", "channels.yaml", "channels-2.yaml", "ready"} {
		if line, err := lines.ReadString('\n'); !strings.Contains(line, want) {
			t.Fatalf("printed %q, %v; want %s", line, err, want)
		}
	}

	file := filepath.Join(dir, "channels-2.yaml")
	set, err := channels.Load(file)
	check(err)
	order := channel.Order{ID: "order1", Amount: 100, Currency: "CNY"}
	started, err := set.Channels["wechat"].Start(ctx, order)
	check(err)
	resp, err := http.Post(started.PayURL, "", nil)
	check(err)
	paid, err := set.Channels["wechat"].Query(ctx, order)
	check(errors.Join(err, resp.Body.Close(), set.Close()))
	select {
	case path := <-callbacks:
		if path != "/west/channels/wechat/callback" {
			t.Errorf("the callback went to %s", path)
		}
	case <-ctx.Done():
		t.Fatal("no callback arrived")
	}

	day := paid.Time.Add(8 * time.Hour).Format(time.DateOnly)
	var printed, failure strings.Builder
	if code := run(ctx, []string{"statement", "--channels", file, "--channel", "wechat", "--day", day, "--out", filepath.Join(dir, "out")}, &printed, &failure); code != 0 {
		t.Fatalf("exit %d: %s", code, &failure)
	}
	if bill, err := os.ReadFile(strings.TrimSpace(printed.String())); !strings.Contains(string(bill), "`order1,") {
		t.Errorf("the statement is %q, %v", bill, err)
	}

	for want, args := range map[string][]string{
		"it has alipay, card, card-backup, wechat": {"statement", "--channels", file, "--channel", "visa", "--day", day, "--out", dir},
		"YYYY-MM-DD":      {"statement", "--channels", file, "--channel", "card", "--day", "01/02/2026", "--out", dir},
		"between 0 and 1": {"simulate-channels", "--dir", t.TempDir(), "--service", service.URL, "--lose", "10"},
		"loopback URL":    {"simulate-channels", "--dir", t.TempDir(), "--service", service.Listener.Addr().String()},
	} {
		failure.Reset()
		if code := run(ctx, args, io.Discard, &failure); code == 0 || !strings.Contains(failure.String(), want) {
			t.Errorf("%v: exit %d, %q; want %q", args, code, &failure, want)
		}
	}
	stop()
	if code := <-exit; code != 0 {
		t.Errorf("the simulator exited with %d", code)
	}
}
