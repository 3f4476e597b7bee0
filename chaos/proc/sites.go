package proc

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
)

// This file puts links between the sites of a deployment. The arbiter's nth member is at the nth region's site, or at its own.

// participantLinks gives each other region a link to a participant. They share its URL, so the connecting process selects the link.
func (b *builder) participantLinks(r *Region, address string) string {
	if b.cfg.Linked == nil || !b.cfg.Linked.ParticipantLinks {
		return address
	}
	links := map[*Region]string{}
	for _, from := range b.regions {
		if from != r {
			links[from] = b.through(&b.Links, netproxy.Route{Name: from.Name + "-" + r.Name + "/participant", To: address})
		}
	}
	return b.byCaller(r.Name+"/participant", links, address)
}

func (b *builder) hasMemberLinks() bool {
	if c := b.cfg.Compact; c != nil {
		return c.Links && c.ThreeArbiters
	}
	return b.cfg.Linked != nil && b.cfg.Linked.MemberLinks
}

// peerAddress returns the address that a member advertises. It must listen on the same port, so its link uses another loopback address.
func (b *builder) peerAddress(name string) string {
	address := b.next()
	if !b.hasMemberLinks() {
		return address
	}
	front := strings.Replace(address, "127.0.0.1:", "127.0.0.2:", 1)
	k, err := b.route(netproxy.Route{Name: name + "/peer", Listen: front, To: address})
	b.fail(err)
	b.memberLinks = append(b.memberLinks, k)
	return front
}

// SeparateSites delays every link between two sites.
func (d *Deployment) SeparateSites(roundTrip time.Duration) (err error) {
	links := slices.Concat(d.Links, d.memberLinks)
	for site, r := range d.All() {
		for member, k := range r.ArbiterLinks {
			if member != site {
				links = append(links, k)
			}
		}
	}
	shape := netproxy.Shape{Delay: roundTrip / 2}
	for _, k := range links {
		err = errors.Join(err, k.Shape(netproxy.Forth, shape), k.Shape(netproxy.Back, shape))
	}
	return err
}
