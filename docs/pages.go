package docs

import "embed"

// Pages holds the manual as Markdown files and images, for the console.
//
//go:embed *.md *.png runbooks/*.md reference/*.md adr/*.md
var Pages embed.FS
