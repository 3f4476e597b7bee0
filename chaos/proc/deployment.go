package proc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/netspace"
	"github.com/lockstep-tx/lockstep/chaos/syncfs"
	"github.com/lockstep-tx/lockstep/chaos/tap"
	"github.com/lockstep-tx/lockstep/chaos/volume"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// Deposit is what each account has first. AccountsPer have their home in each region. Slots below Moving are those that a
// handover moves.
const (
	Deposit     = 1_000_000
	AccountsPer = 8
	Moving      = 64
	volumeBytes = 512 << 20
)

// Currencies are those of accounts.
var Currencies = [2]string{"CNY", "EUR"}

// The parts of a region that can have a volume: Config.Volumes.
const (
	Wallet      = "wallet"
	Coordinator = "coordinator"
	Broker      = "broker"
)

// Config of a deployment.
type Config struct {
	// Dir gets everything that it writes; Bin is where lockstep and lockstep-participants are.
	Dir, Bin string
	// Previous is where lockstep of the version before is: the coordinators of the first region start on it. Empty: on this version.
	Previous string
	// Env is added to every process' environment.
	Env []string
	// Pair gives the first region two coordinators on an etcd of their own, with Journal, a URL of PostgreSQL or MySQL.
	Pair    bool
	Journal string
	// SecondJournal gives the second region a pair too. It requires Pair.
	SecondJournal string
	// Spread, if set, replaces Pair, the journals and Wallets.
	Spread *Spread
	// Three gives the arbiter, and the etcd of a region with two coordinators, three members each instead of one.
	Three bool
	// Survive gives the default topology SurviveFlags. It requires Three.
	Survive bool
	// Five gives the arbiter five members, each on a host of its own: Deployment.Hosts.
	Five bool
	// Wallets are the databases of the regions' wallets; empty: SQLite. Barriers are the schemas of their barriers, which must
	// differ where both are on one MySQL or MariaDB server; empty: the default.
	Wallets, Barriers [2]string
	// Reserve opens Deployment.Reserved too.
	Reserve bool
	// Brokers puts a link between the coordinators of each region and its own broker.
	Brokers bool
	// Volumes names those of the first region's parts (Wallet, Coordinator, Broker) whose data are on volumes of their own, so
	// that their power can be cut.
	Volumes []string
	// Syncs has the data on these volumes seen through a file system whose syncs can be slowed, and made to fail.
	Syncs bool
	// Clocks has coordinators whose clock can be moved.
	Clocks bool
	// Participant is started in place of our wallets; nil: ours.
	Participant *Participant
	// Others has the regions' databases for each of Participant.Others. Without it, those are not started.
	Others [][2]Database
	// Accounts have their home in each region; 0 means AccountsPer.
	Accounts int
	// Currencies has the accounts in both of Currencies, one after the other; else all are in the first.
	Currencies bool
	// Production, if set, selects the topology that users run.
	Production *Production
	// Compact, if set, selects the benchmarks' topology on one PostgreSQL server.
	Compact *Compact
	// Linked, if set, selects the topology of the payment scenarios.
	Linked *Linked
	// Now is the run's clock.
	Now func() int64
}

// Region is one region.
type Region struct {
	Name         string
	Coordinators []*Node
	GRPC         []string // of the coordinators, as clients reach them
	Admin        []string
	HTTP         []string // serves DTM's protocol
	Wallet       *Node
	Broker       *Node
	DB, Barrier  string // address of the wallets' database, and the schema of its barrier
	BrokerAddr   string // the broker's address, without a link before it
	BrokerDir    string // its data
	Journal      string // address of the journal's database
	Tap          *tap.Tap
	Accounts     []string // with their home here; the first ones are of slots that a handover moves
	File         string   // its view of the deployment
	// EtcdLinks and PeerLinks are, where the region has two coordinators, how each reaches the members of etcd and is reached by
	// the other.
	EtcdLinks [][]*netproxy.Link
	PeerLinks []*netproxy.Link
	// ArbiterLinks are how the region reaches the arbiter's members. OwnLinks are how the first of two coordinators reaches them, and the
	// other region, alone.
	ArbiterLinks, OwnLinks []*netproxy.Link
	// BrokerLink is how the region's coordinators reach its broker, where Config asks for one.
	BrokerLink *netproxy.Link
	// Etcd are the members of the region's etcd, where it is no coordinator's own.
	Etcd []*Node
	// Others are the processes of Participant.Others.
	Others []*Node
	// Disks are the volumes that Config asks for.
	Disks []Disk
	// Database and Secured are set with Config.Production. Config.Compact also sets Database.
	Database *Server
	Secured  *Secured
	// DatabaseLink, DatabaseVolume and SecondBroker are set with Config.Linked, the last two only on request.
	DatabaseLink   *netproxy.Link
	DatabaseVolume *volume.Volume
	SecondBroker   *Node
	// JournalLinks lead from the coordinators to each of Journals. Config.Spread sets them.
	JournalLinks []*netproxy.Link

	isSpread                              bool
	moreJournals, moreDBs, linkedJournals []string
}

// Disk is a volume and the process whose data are on it.
type Disk struct {
	*volume.Volume
	Node *Node
	// Syncs is through what the process sees its data, where Config asks for it; else nil.
	Syncs *syncfs.Mount
}

// Restore mounts what is left, once nobody has a file there open any more.
func (d Disk) Restore() error {
	if d.Syncs == nil {
		return d.Volume.Restore()
	}
	if err := errors.Join(d.Syncs.Stop(), d.Volume.Restore()); err != nil {
		return err
	}
	return d.Syncs.Start()
}

// Deployment is two regions, east and west. Even slots are east's at first, odd ones west's.
type Deployment struct {
	Regions [2]*Region
	Arbiter []*Node
	// Hosts are those of the arbiter's members, where Config asks for five: the first one's is 0.
	Hosts *netspace.Net
	// Links between the regions, by name: east-west/grpc is how east reaches west.
	Links  []*netproxy.Link
	Opened map[string]int64 // money that there is, by currency
	// Reserved is nil without Config.Reserve.
	Reserved *Reserved
	// RequestAccounts are used only by a topology's requests.
	RequestAccounts []string
	// Participant is what keeps the accounts. Foreign says that it is not our wallet: nobody knows its tables.
	Participant *Participant
	Foreign     bool

	currency map[string]string // of each account
	others   []*Member
	numbers  accountNumbers

	further  []*Region // those after east and west
	gateways []string  // REGION=URL of each gateway

	memberLinks []*netproxy.Link // between the arbiter's members

	cfg  Config
	pki  *pki
	mu   sync.Mutex
	undo []func() error

	launcher *local.Deployment
}

// New starts a deployment. The caller closes it, also after an error.
func New(ctx context.Context, cfg Config) (*Deployment, error) {
	d := &Deployment{cfg: cfg, Participant: &ours, Opened: map[string]int64{}, currency: map[string]string{}}
	d.launcher = &local.Deployment{Bin: cfg.Bin, Dir: cfg.Dir, WorkDir: cfg.Dir, Env: cfg.Env, Limit: d.startLimit(), CoordinatorsFirst: true, RepeatCommands: true}
	d.numbers.byID = map[string]int{}
	if cfg.Participant != nil {
		d.Participant, d.Foreign = cfg.Participant, true
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return d, err
	}
	return d, d.open(ctx)
}

// Close ends every process by its pid, and what carries between them. It may be called twice.
func (d *Deployment) Close() error {
	d.mu.Lock()
	undo := d.undo
	d.undo = nil
	d.mu.Unlock()
	var err error
	for i := len(undo) - 1; i >= 0; i-- {
		err = errors.Join(err, undo[i]())
	}
	return err
}

func (d *Deployment) defers(f func() error) {
	d.mu.Lock()
	d.undo = append(d.undo, f)
	d.mu.Unlock()
}

// start starts nodes one after the other, and has Close kill them.
func (d *Deployment) start(ctx context.Context, nodes ...*Node) error {
	for _, n := range nodes {
		d.defers(n.Close)
	}
	return StartAll(ctx, nodes...)
}

// Node returns a further node, which the caller starts and closes.
func (d *Deployment) Node(name string, c local.Command) *Node { return d.launcher.Node(name, c) }

// Program is the path of one of this version's programs.
func (d *Deployment) Program(name string) string { return filepath.Join(d.cfg.Bin, name) }

// Before is Program of the version before; of no meaning where Config names none.
func (d *Deployment) Before(name string) string { return filepath.Join(d.cfg.Previous, name) }

func (d *Deployment) link(name, to string) (*netproxy.Link, error) {
	return d.route(netproxy.Route{Name: name, Listen: "127.0.0.1:0", To: to, Kafka: strings.HasSuffix(name, "/kafka")})
}

func (d *Deployment) route(r netproxy.Route) (*netproxy.Link, error) {
	k, err := netproxy.Open(r)
	if err == nil {
		d.defers(k.Close)
	}
	return k, err
}

// Clocks says that the coordinators' clocks can be moved.
func (d *Deployment) Clocks() bool { return d.cfg.Clocks }

// Between are the links between the regions.
func (d *Deployment) Between() []*netproxy.Link { return d.Links }

// Disk is where all that a region has is: what of it is not in files of the suite's is an error.
func (d *Deployment) Disk(r *Region) ([]string, error) {
	file, ok := strings.CutPrefix(r.DB, "sqlite:")
	if !ok || d.Foreign || len(r.Etcd) > 0 || len(r.Disks) > 0 {
		return nil, fmt.Errorf("not all that %s has is in files that can be erased", r.Name)
	}
	paths, err := filepath.Glob(file + "*")
	paths = append(paths, r.BrokerDir)
	for _, c := range r.Coordinators {
		paths = append(paths, c.Data())
	}
	return paths, err
}
