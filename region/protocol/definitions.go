package protocol

import "math/rand/v2"

// EveryRegion replaces a region's name in Definitions and Delivered. It stands for all regions that could be promoted.
const EveryRegion = "*"

// DefinitionMode is the request of Strictness.
type DefinitionMode struct {
	// Strict means that a definition is acknowledged only after its delivery to EveryRegion.
	Strict bool `json:"strict"`
	// Revision is stored with Strict. A request without Strict has no effect unless it names the stored one.
	Revision int64 `json:"revision"`
}

// StrictDefinitions returns a request with a new revision, which every JSON library reads exactly.
func StrictDefinitions() DefinitionMode {
	return DefinitionMode{Strict: true, Revision: 1 + rand.Int64N(1<<52)}
}
