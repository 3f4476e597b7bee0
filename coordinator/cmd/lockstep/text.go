package main

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
)

// What a table shows was written by others: clients name gids and reasons, participants the answers. A terminal obeys
// some of the characters, and a reader the lines that begin with "next:", so that neither is let through.

// shown is s for a terminal: characters that move the cursor, hide, or turn the direction of text, and bytes that are
// no text, are written as escapes (\x1b, \u202e).
func shown(s string) string { return text.Escape(s) }

// row writes one row of a table: its cells as a terminal may have them. A first cell that would pass for a line of ours
// is quoted.
func row(w io.Writer, cells ...any) {
	for i, c := range cells {
		cell := shown(fmt.Sprint(c))
		if i == 0 && strings.HasPrefix(strings.ToLower(strings.TrimSpace(cell)), "next:") {
			cell = strconv.Quote(cell)
		}
		if i > 0 {
			fmt.Fprint(w, "\t")
		}
		fmt.Fprint(w, cell)
	}
	fmt.Fprintln(w)
}

// next prints what to do next, on one line.
func next(w io.Writer, command string) { fmt.Fprintln(w, "next:", shown(command)) }

// cut shortens a text to n characters on one line.
func cut(s string, n int) string { return text.Shorten(s, n) }

// shellQuote makes a word that a shell takes as one.
func shellQuote(s string) string { return text.Quote(s) }

// flagOf is a flag with its value, so that no value is taken for a flag.
func flagOf(name, v string) string {
	if strings.HasPrefix(v, "-") {
		return "--" + name + "=" + shellQuote(v)
	}
	return "--" + name + " " + shellQuote(v)
}
