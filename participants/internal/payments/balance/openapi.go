package balance

import (
	_ "embed"
	"encoding/json"
	"sync"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

//go:embed openapi-paths.json
var ownPaths []byte

// openAPI returns the payment API's document with this service's other routes added.
var openAPI = sync.OnceValues(func() (map[string]json.RawMessage, error) {
	var document, paths map[string]json.RawMessage
	err := json.Unmarshal(payment.OpenAPI(), &document)
	if err != nil {
		return nil, err
	}
	for _, part := range [][]byte{document["paths"], ownPaths} {
		if err := json.Unmarshal(part, &paths); err != nil {
			return nil, err
		}
	}
	document["paths"], err = json.Marshal(paths)
	return document, err
})
