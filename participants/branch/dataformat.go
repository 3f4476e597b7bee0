package branch

import (
	"context"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

const formatPath = protocol.Format

// OfferFormat declares that the participant can read its own data up to a version above 1. Call it before serving.
//
// The participant must keep writing version 1 until the coordinator reports a higher one in client.AccountValue.Format.
// That happens once every region has offered it; see docs/upgrading.md. Before that, mark runs in every region. It should make older
// releases refuse the database, and must be safe to repeat.
func (p *Participant) OfferFormat(version int, mark func(ctx context.Context, version int) error) {
	p.format = version
	p.markFormat = mark
}

func (p *Participant) serveFormat(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Version int `json:"version"`
	}
	err := readJSON(w, r, &in)
	switch {
	case err != nil:
	case in.Version < 2 || in.Version > p.format:
		err = fmt.Errorf("%w: version: this participant does not offer data format %d", barrier.ErrInvalid, in.Version)
	default:
		err = p.markFormat(r.Context(), in.Version)
	}
	p.answer(w, "format", in, err)
}
