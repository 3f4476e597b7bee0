//go:build servers

package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

var screenshots = flag.String("screenshots", "", "directory in which the console's tests save screenshots")

// browser drives the console in headless Chromium. It fails the test on a script error, a policy violation or a request to another host.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func newBrowser(t *testing.T, base string) browser {
	t.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("%v; make test-servers installs it", err)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program), chromedp.WindowSize(1360, 900), chromedp.WSURLReadTimeout(2*time.Minute),
		chromedp.DisableGPU, chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("lang", "en-US"))
	ctx, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	ctx, closeTab := chromedp.NewContext(ctx)
	t.Cleanup(closeTab)
	err = chromedp.Listen(ctx, func(event any) {
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			t.Errorf("script error: %v", e.ExceptionDetails)
		case *log.EventEntryAdded:
			if e.Entry.Source == "security" {
				t.Errorf("policy violation: %s", e.Entry.Text)
			}
		case *network.EventRequestWillBeSent:
			if !strings.HasPrefix(e.Request.URL, base+"/") && !strings.HasPrefix(e.Request.URL, "data:") {
				t.Errorf("request outside the sub-path: %s", e.Request.URL)
			}
		}
	})
	if err := errors.Join(err, chromedp.Do(ctx, chromedp.Navigate(base+"/console"))); err != nil {
		t.Fatal(err)
	}
	return browser{t, ctx}
}

func perform[T any](b browser, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		b.t.Fatal(err)
	}
	return result
}

// until waits for a JavaScript expression to be true. In it, scope is the open dialog or else the page.
func (b browser) until(format string, args ...any) {
	b.t.Helper()
	expression := `((scope) => Boolean(` + fmt.Sprintf(format, args...) + `))(document.querySelector("dialog[open]") ?? document.body)`
	for deadline := time.Now().Add(4 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if perform(b, chromedp.Evaluate[bool](expression)) {
			return
		}
		if time.Now().After(deadline) {
			text := perform(b, chromedp.Evaluate[string]("document.body.innerText"))
			b.t.Fatalf("never true: %s\nthe page says:\n%s", expression, text)
		}
	}
}

func (b browser) see(texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		b.until(`scope.innerText.replaceAll("\u00a0", " ").includes(%q)`, text)
	}
}

// click activates the first enabled link, button or summary whose text or label begins with the given text.
func (b browser) click(text string) {
	b.t.Helper()
	b.until(`[...scope.querySelectorAll("a, button, summary, input")].filter((e) => !e.disabled && (e.ariaLabel ?? e.innerText).startsWith(%q)).slice(0, 1).map((e) => e.click()).length`, text)
}

func (b browser) set(name, value string) {
	b.t.Helper()
	b.until(`[...scope.querySelectorAll("[name=%s]:is(input, select)")].map((e) => { e.value = %q; e.dispatchEvent(new Event("input", {bubbles: true})) }).length`, name, value)
}

// keys types into the focused element.
func (b browser) keys(keys string) { b.t.Helper(); perform(b, chromedp.KeyEvent(keys)) }

func (b browser) screenshot(name string) {
	b.t.Helper()
	if *screenshots == "" {
		return
	}
	image := perform(b, chromedp.FullScreenshot(100))
	if err := os.WriteFile(filepath.Join(*screenshots, name+".png"), image, 0o644); err != nil {
		b.t.Fatal(err)
	}
}
