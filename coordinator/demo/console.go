package demo

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/mattn/go-isatty"
)

const (
	// logProgressEvery spaces the progress lines if the output is not a terminal.
	logProgressEvery = 15 * time.Second

	eraseLine       = "\r\x1b[K"
	wrapOff, wrapOn = "\x1b[?7l", "\x1b[?7h" // A wrapped line could not be erased.
)

// console prints the demo's steps. On a terminal it keeps one progress line below them.
type console struct {
	out      io.Writer
	terminal bool

	mu      sync.Mutex
	current string
	logged  time.Duration
}

func newConsole(out io.Writer) *console {
	file, isFile := out.(*os.File)
	return &console{out: out, terminal: isFile && isatty.IsTerminal(file.Fd()) && os.Getenv("TERM") != "dumb"}
}

func stamped(at time.Duration, text string) string {
	return fmt.Sprintf("%5.1fs  %s", at.Seconds(), text)
}

func (c *console) line(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.write(text + "\n")
}

// progress shows the current state. An empty text removes the progress line.
func (c *console) progress(at time.Duration, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.terminal:
		if c.current = ""; text != "" {
			c.current = wrapOff + stamped(at, text) + wrapOn
		}
		c.write("")
	case text != "" && at-c.logged >= logProgressEvery:
		c.logged = at
		c.write(stamped(at, text) + "\n")
	}
}

func (c *console) write(text string) {
	if c.terminal {
		text = eraseLine + text + c.current
	}
	_, _ = io.WriteString(c.out, text) // There is nowhere to report a broken output.
}
