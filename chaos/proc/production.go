package proc

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/tap"
	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// ProductionTopology describes a deployment with Config.Production, for reports.
const ProductionTopology = "in each region three etcd members, two coordinators, PostgreSQL and one Apache Kafka broker; a three-member arbiter; TLS and authentication"

// Production selects the topology that users run. Of Config's other fields only Dir, Bin, Env, Reserve, Accounts, Currencies and Now apply.
type Production struct {
	// Devctl is the program that starts PostgreSQL. KafkaLibs is the directory of Apache Kafka's jars.
	Devctl, KafkaLibs string
	// Direct leaves out the links and taps between the processes, and opens no accounts. Benchmarks use it.
	Direct bool
	// OneRegion starts only east. It requires Direct.
	OneRegion bool
	// Payments runs JoinedPayments in place of the wallets. It requires Direct.
	Payments bool
	// Flags are added to each coordinator's.
	Flags []string
}

// Check names a missing program.
func (p *Production) Check() error {
	jars, err := filepath.Glob(filepath.Join(p.KafkaLibs, "kafka_*.jar"))
	if err != nil || p.KafkaLibs == "" || len(jars) == 0 {
		return fmt.Errorf("there are no Apache Kafka jars in %q; give --kafka-libs, or run under bin/devctl run --only kafka, which installs them", p.KafkaLibs)
	}
	if _, err := exec.LookPath(p.Devctl); err != nil {
		return fmt.Errorf("devctl starts each region's PostgreSQL; give --devctl: %w", err)
	}
	_, err = exec.LookPath("java")
	return err
}

// Secured has a production region's real addresses, which require TLS.
// The addresses in Region and Node.Addr of etcd members are plain links to them that add the suite's certificate.
type Secured struct {
	GRPC, Admin, HTTP []string
	Wallet, Kafka     string
}

// production builds a Deployment.
type production struct {
	*Deployment
	*Production
	regions       []*Region
	kafkaPassword string

	mu   sync.Mutex
	free []string
}

func (p *production) next() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	address := p.free[0]
	p.free = p.free[1:]
	return address
}

// ClientTLS returns the suite's credentials for Region.Secured.
func (d *Deployment) ClientTLS() *tls.Config { return d.pki.config("suite") }

func (d *Deployment) openProduction(ctx context.Context) (err error) {
	p := &production{Deployment: d, Production: d.cfg.Production, kafkaPassword: rand.Text()}
	if p.pki, err = newPKI(d.cfg.Dir); err != nil {
		return err
	}
	if p.free, err = proc.FreeAddrs(40); err != nil {
		return err
	}
	d.Regions = [2]*Region{{Name: "east"}, {Name: "west"}}
	if p.regions = d.Regions[:]; p.OneRegion {
		p.regions = p.regions[:1]
	}
	if err := os.WriteFile(p.pki.file("kafka-password"), []byte(p.kafkaPassword), 0o600); err != nil {
		return err
	}
	if err := p.startServers(ctx); err != nil {
		return err
	}
	var endpoints []string
	for _, r := range p.regions {
		endpoint, err := p.startWallet(ctx, r)
		if err != nil {
			return err
		}
		endpoints = append(endpoints, r.Name+"="+endpoint)
		if err := p.writeRegionFiles(r); err != nil {
			return err
		}
	}
	if err := d.persist(ctx, "region", "init", "--context", d.Regions[0].File); err != nil {
		return err
	}
	for _, r := range p.regions {
		if err := p.startCoordinators(ctx, r); err != nil {
			return err
		}
	}
	if p.Payments {
		return errors.Join(d.RegisterGateway(ctx), d.register(ctx, PaymentService, endpoints))
	}
	err = d.persist(ctx, "participant", "set", "wallet", "--context", d.Regions[0].File, "--endpoint", strings.Join(endpoints, ","), "--account-field", d.Participant.Account)
	if err != nil || p.Direct {
		return err
	}
	return d.accounts(ctx)
}

// startServers starts the processes that depend on no other.
func (p *production) startServers(ctx context.Context) error {
	var g errgroup.Group
	g.Go(func() (err error) { p.Arbiter, err = p.startEtcd(ctx, "arbiter"); return err })
	for _, r := range p.regions {
		r.Secured = &Secured{GRPC: []string{p.next(), p.next()}, Admin: []string{p.next(), p.next()}, HTTP: []string{p.next(), p.next()}, Wallet: p.next(), Kafka: p.next()}
		g.Go(func() error { return p.startKafka(ctx, r, r.Secured.Kafka) })
		g.Go(func() error { return p.startPostgres(ctx, r) })
		g.Go(func() (err error) { r.Etcd, err = p.startEtcd(ctx, "etcd-"+r.Name); return err })
	}
	return g.Wait()
}

// plain returns an address at which the suite reaches a TLS server without TLS.
func (p *production) plain(to string, protocols ...string) (string, error) {
	k, err := p.route(netproxy.Route{Name: "suite", Listen: "127.0.0.1:0", To: to, Dial: p.pki.dial("suite", protocols...)})
	if err != nil {
		return "", err
	}
	return k.Addr(), nil
}

func (p *production) startEtcd(ctx context.Context, cluster string) (nodes []*Node, _ error) {
	var all []string
	for i := range 3 {
		all = append(all, fmt.Sprintf("%s-%d=%s", cluster, i, p.next()))
	}
	for i := range all {
		name, client := fmt.Sprintf("%s-%d", cluster, i), p.next()
		address, err := p.plain(client, "h2")
		if err != nil {
			return nil, err
		}
		args := slices.Concat(p.member(name, client, all), p.pki.flags("--tls", "--tls-ca", "etcd"), []string{"--tls-member-names", "etcd", "--strict-access"})
		n := &Node{Name: name, Addr: address, listens: client, spec: proc.Spec{Name: name, Path: p.Program("lockstep"), Args: args, Dir: p.cfg.Dir, Env: p.cfg.Env}}
		if _, err := p.start(ctx, n); err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// startWallet returns the endpoint to register. A tap reads plain HTTP, so TLS ends before it and starts again after it.
func (p *production) startWallet(ctx context.Context, r *Region) (endpoint string, _ error) {
	real := r.Secured.Wallet
	inner, err := p.plain(real)
	if err != nil {
		return "", err
	}
	args := []string{"wallet", "--db", r.DB, "--listen", real}
	if p.Payments {
		gateway := p.next()
		p.gateways = append(p.gateways, r.Name+"=https://"+gateway)
		args = slices.Concat(JoinedPayments(nil).Args(real, r.DB, r.Secured.GRPC[0]), []string{"--gateway-listen", gateway, "--allow-client", "suite"},
			p.pki.flags("--coordinator", "--coordinator-ca", "payments"))
	}
	args = slices.Concat(args, []string{"--allow-coordinator", "lockstep,OU=admin"}, p.pki.flags("--tls", "--tls-client-ca", "wallet"))
	if r.Wallet, err = p.node(ctx, "wallet-"+r.Name, real, "http://"+inner+"/healthz", "lockstep-participants", args...); err != nil || p.Direct {
		return "https://" + real, err
	}
	if r.Tap, err = tap.Open(r.Name, "127.0.0.1:0", "http://"+inner, p.cfg.Now); err != nil {
		return "", err
	}
	p.defers(r.Tap.Close)
	front := p.pki.config("wallet")
	front.ClientAuth = tls.RequireAndVerifyClientCert
	k, err := p.route(netproxy.Route{Name: r.Name + "/wallet", Listen: "127.0.0.1:0", To: strings.TrimPrefix(r.Tap.URL(), "http://"), TLS: front})
	if err != nil {
		return "", err
	}
	return "https://" + k.Addr(), nil
}

// via returns addresses behind links, which it adds to links, or the addresses themselves if the deployment is direct.
func (p *production) via(links *[]*netproxy.Link, name string, to ...string) (addresses []string, err error) {
	if p.Direct {
		return to, nil
	}
	for _, address := range to {
		route := netproxy.Route{Name: name, Listen: "127.0.0.1:0", To: address}
		if strings.HasSuffix(name, "/kafka") { // The link must read the metadata.
			route.Kafka, route.TLS, route.Dial = true, p.pki.config("server"), p.pki.dial("suite")
		}
		k, err := p.route(route)
		if err != nil {
			return nil, err
		}
		*links, addresses = append(*links, k), append(addresses, k.Addr())
	}
	return addresses, nil
}

func listening(nodes []*Node) (addresses []string) {
	for _, n := range nodes {
		addresses = append(addresses, cmp.Or(n.listens, n.Addr))
	}
	return addresses
}

// writeRegionFiles writes the regions files of the operator and the two coordinators. The first coordinator has links of its own.
func (p *production) writeRegionFiles(r *Region) error {
	shared, err := p.view(r, r.Name, &r.ArbiterLinks)
	if err != nil {
		return err
	}
	before := len(p.Links)
	own, err := p.view(r, r.Name+"-0", &r.OwnLinks)
	if err != nil {
		return err
	}
	r.OwnLinks, r.File = append(r.OwnLinks, p.Links[before:]...), p.pki.file(r.Name+".yaml")
	return errors.Join(p.writeView(r.File, "suite", shared), p.writeView(p.coordinatorFile(r, 0), "lockstep", own), p.writeView(p.coordinatorFile(r, 1), "lockstep", shared))
}

func (p *production) coordinatorFile(r *Region, n int) string {
	return p.pki.file(fmt.Sprintf("coordinator-%s-%d.yaml", r.Name, n))
}

// view returns the deployment as a region sees it.
func (p *production) view(from *Region, name string, arbiterLinks *[]*netproxy.Link) (f topology.File, err error) {
	f.Regions = map[string]topology.Region{}
	if f.Arbiter, err = p.via(arbiterLinks, name+"/arbiter", listening(p.Arbiter)...); err != nil {
		return f, err
	}
	for _, r := range p.regions {
		at := map[string][]string{"grpc": r.Secured.GRPC, "admin": r.Secured.Admin, "kafka": {r.Secured.Kafka}}
		for kind, to := range at {
			if r == from {
				break
			}
			if at[kind], err = p.via(&p.Links, name+"-"+r.Name+"/"+kind, to...); err != nil {
				return f, err
			}
		}
		f.Regions[r.Name] = topology.Region{
			Grpc: at["grpc"], Admin: []string{"https://" + at["admin"][0], "https://" + at["admin"][1]}, Kafka: at["kafka"],
			KafkaCa: p.pki.file("ca.crt"), KafkaSASL: "scram-sha-512", KafkaUser: "lockstep", KafkaPasswordFile: p.pki.file("kafka-password"),
		}
	}
	return f, nil
}

func (p *production) writeView(path, identity string, f topology.File) error {
	ca, certificate, key := p.pki.file("ca.crt"), p.pki.file(identity+".crt"), p.pki.file(identity+".key")
	f.ArbiterCa, f.ArbiterCert, f.ArbiterKey = ca, certificate, key
	f.AdminCa, f.AdminCert, f.AdminKey = ca, certificate, key
	f.BranchCa, f.BranchCert, f.BranchKey = ca, certificate, key
	text, err := yaml.Marshal(f)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}

func (p *production) startCoordinators(ctx context.Context, r *Region) error {
	s := r.Secured
	for n := range s.GRPC {
		name := fmt.Sprintf("coordinator-%s-%d", r.Name, n)
		var etcdLinks []*netproxy.Link
		etcd, etcdErr := p.via(&etcdLinks, name+"/etcd", listening(r.Etcd)...)
		advertised, peerErr := p.via(&r.PeerLinks, name+"/grpc", s.GRPC[n])
		grpc, grpcErr := p.plain(s.GRPC[n], "h2")
		admin, adminErr := p.plain(s.Admin[n])
		http, httpErr := p.plain(s.HTTP[n])
		if err := errors.Join(etcdErr, peerErr, grpcErr, adminErr, httpErr); err != nil {
			return err
		}
		r.EtcdLinks, r.GRPC, r.Admin, r.HTTP = append(r.EtcdLinks, etcdLinks), append(r.GRPC, grpc), append(r.Admin, admin), append(r.HTTP, http)
		args := slices.Concat([]string{
			"serve", "--region", r.Name, "--regions-file", p.coordinatorFile(r, n), "--grpc-addr", s.GRPC[n], "--admin-addr", s.Admin[n], "--http-addr", s.HTTP[n],
			"--advertise-grpc", advertised[0], "--etcd-endpoints", strings.Join(etcd, ","), "--journal-url", r.Journal, "--strict-access",
		}, p.pki.flags("--tls", "--tls-client-ca", "lockstep"), p.pki.flags("--etcd", "--etcd-ca", "lockstep"), p.pki.flags("--branch", "--branch-ca", "lockstep"), p.Flags)
		c, err := p.node(ctx, name, s.GRPC[n], "http://"+admin+"/readyz", "lockstep", args...)
		if r.Coordinators = append(r.Coordinators, c); err != nil {
			return err
		}
	}
	return nil
}
