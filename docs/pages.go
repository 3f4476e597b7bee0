package docs

import "embed"

// Pages holds the manual as Markdown files, for the console.
//
//go:embed *.md runbooks/*.md reference/*.md adr/*.md
var Pages embed.FS
