package proc

import (
	"cmp"
	"crypto/tls"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/tap"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// planParticipant returns the service of Region.Wallet in the ith region.
func (b *builder) planParticipant(i int, r *Region) *local.Service {
	listen := b.listen[r].Wallet
	name, ready := Wallet, b.Participant.Ready
	var command []string
	if s := b.service; s != nil {
		name, ready, command = s.Name, s.Ready, b.serviceCommand(r, listen)
	} else {
		command = b.walletCommand(i, r, listen)
	}
	if b.secured() {
		command = slices.Concat(command, []string{"--allow-coordinator", "lockstep,OU=admin"}, b.pki.flags("--tls", "--tls-client-ca", "wallet"))
	}
	plain := "http://" + b.plain(listen)
	b.endpoints = append(b.endpoints, r.Name+"="+b.endpoint(r, listen, plain))
	if !b.Foreign {
		return &local.Service{Node: b.node(name+"-"+r.Name, local.Command{Program: command[0], Args: command[1:], Addr: listen, Ready: plain + ready})}
	}
	service, err := b.foreignService(b.Participant, name+"-"+r.Name, local.Placeholders{
		Listen: listen, Coordinator: b.listen[r].GRPC[0], DB: r.DB, BarrierSchema: r.Barrier,
		Dir: filepath.Join(b.cfg.Dir, "participant-"+r.Name), Region: r.Name, Participant: Wallet,
	})
	b.fail(err)
	return service
}

func (b *builder) serviceCommand(r *Region, listen string) []string {
	command := append([]string{b.service.Program}, b.service.Args(listen, r.DB, b.listen[r].GRPC[0])...)
	if b.service.Gateway {
		gateway := b.next()
		command = append(command, "--gateway-listen", gateway)
		b.gateways = append(b.gateways, r.Name+"="+b.scheme()+b.distant(r, gateway))
	}
	if b.secured() {
		command = slices.Concat(command, []string{"--allow-client", "suite"}, b.pki.flags("--coordinator", "--coordinator-ca", "payments"))
	}
	return command
}

func (b *builder) walletCommand(i int, r *Region, listen string) []string {
	r.DB, r.Barrier = cmp.Or(r.DB, b.cfg.Wallets[i]), b.cfg.Barriers[i]
	if b.Participant.Shared() {
		r.DB, r.Barrier = b.Regions[0].DB, b.Regions[0].Barrier
	}
	if r.DB == "" {
		r.DB = "sqlite:" + filepath.Join(b.dataDir(r, Wallet, ""), "wallet-"+r.Name+".db")
	}
	wallet := local.Participants("wallet", r.DB, listen)
	for _, db := range r.moreDBs {
		wallet = wallet.With("--db", db)
	}
	if r.Barrier != "" {
		wallet = wallet.With("--barrier-schema", r.Barrier)
	}
	return append([]string{wallet.Program}, wallet.Args...)
}

// endpoint returns the URL to register for a participant. A tap reads plain HTTP, so TLS ends before it and starts again after it.
func (b *builder) endpoint(r *Region, listen, plain string) string {
	if !b.taps {
		return b.scheme() + b.distant(r, listen)
	}
	var err error
	if r.Tap, err = tap.Open(r.Name, "127.0.0.1:0", plain, b.cfg.Now); err != nil {
		b.fail(err)
		return ""
	}
	b.defers(r.Tap.Close)
	if b.service != nil {
		r.Tap.Set(tap.Rules{Batch: true})
	}
	if !b.secured() {
		return "http://" + b.participantLinks(r, strings.TrimPrefix(r.Tap.URL(), "http://"))
	}
	front := b.pki.config("wallet")
	front.ClientAuth = tls.RequireAndVerifyClientCert
	return "https://" + b.through(nil, netproxy.Route{Name: r.Name + "/wallet", To: strings.TrimPrefix(r.Tap.URL(), "http://"), TLS: front})
}

// distant implements Compact.Links for a participant's address. All regions use the same registered URL, so a link tells them
// apart by the process that connects.
func (b *builder) distant(r *Region, address string) string {
	if b.cfg.Compact == nil || !b.links {
		return b.participantLinks(r, address)
	}
	far := b.through(&b.Links, netproxy.Route{Name: "far-" + r.Name + "/participant", To: address})
	return b.byCaller(r.Name+"/participant", map[*Region]string{r: address}, far)
}

func (b *builder) registrations() (all []local.Participant) {
	if b.service == nil {
		return append(all, b.Participant.registration(Wallet, b.endpoints...))
	}
	if b.service.Gateway && !b.lateGateway {
		all = append(all, local.Replicated("gateway", b.gateways...))
	}
	return append(all, local.Participant{Name: b.service.Name, AccountField: b.service.AccountField, Placement: "replicated", Endpoints: b.endpoints})
}
