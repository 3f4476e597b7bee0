// Package runbooks embeds the pages whose commands the chaos suite executes.
package runbooks

import "embed"

// Pages holds the runbooks as Markdown files.
//
//go:embed region-lost.md region-returned.md divergence.md
var Pages embed.FS
