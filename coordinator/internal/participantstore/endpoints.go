package participantstore

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file reaches the participants that have only a gRPC endpoint, or only the routes for their database.

// URL returns the base URL at which Dependencies.Participants reaches the routes of a database's endpoint.
// A gRPC target is not a URL and may contain credentials, so it gets a name that only Witness.Transport knows.
func URL(endpoint string) string {
	endpoint = strings.TrimSuffix(endpoint, "/")
	if registry.IsHTTP(endpoint) {
		return endpoint
	}
	target, database := endpoint, ""
	if i := strings.LastIndex(endpoint, slot.DatabasesPath); i >= 0 {
		target, database = endpoint[:i], endpoint[i:]
	}
	name := sha256.Sum256([]byte(target))
	return fmt.Sprintf("grpc://%x%s", name[:8], database)
}

func (w *Witness) client(endpoint string) protocol.Client {
	return protocol.Client{HTTP: w.Participants, Endpoint: URL(endpoint), MaxBytes: answerBytesMax}
}

// mayLackSDK is true for a participant whose probe offered no list of tries. That includes Redis, and gRPC endpoints, which have no probe.
func mayLackSDK(database *registry.Participant) bool {
	return database.Can != nil && !database.Can.Tries
}

// requireOffer passes if a participant serves package storecheck. One that is not known to use the SDK gets only a probe until then.
func (w *Witness) requireOffer(ctx context.Context, database *registry.Participant) error {
	endpoint := database.Endpoints[w.Region]
	if !mayLackSDK(database) || !registry.IsHTTP(endpoint) {
		return nil
	}
	var offer storecheck.Offer
	raw, err := w.client(endpoint).Do(ctx, http.MethodGet, protocol.Probe, nil)
	if err == nil && (json.Unmarshal(raw, &offer) != nil || !offer.Store) {
		return ErrUnsupported
	}
	return err
}
