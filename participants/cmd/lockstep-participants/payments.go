package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/region/encryption"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

type paymentsCmd struct {
	Coordinator   string     `help:"gRPC address of a coordinator in this region. Without it, the service runs its own under --data-dir." placeholder:"ADDRESS"`
	DB            []string   `help:"This region's database: postgres://USER:PASSWORD@HOST:PORT/NAME, mysql://…, or sqlite:DIR. Repeat it to spread the balances over several, always in the same order." name:"db" sep:"none" env:"LOCKSTEP_PARTICIPANTS_DB"`
	DBFile        dbFileFlag `embed:""`
	Listen        string     `help:"Private address for the balance API, the operator routes and the coordinators' calls to the balances. An address off loopback requires --tls-cert." default:"127.0.0.1:36800"`
	GatewayListen string     `help:"Private address for the coordinators' calls to the gateway, which keeps channel payments and books. Required with --coordinator." placeholder:"ADDRESS"`
	PublicListen  string     `help:"Address for merchants and channel callbacks. An address off loopback requires --public-cert." placeholder:"ADDRESS"`
	Channels      string     `help:"File with the channel accounts and their keys." placeholder:"FILE"`
	Mappings      string     `help:"Directory with each channel's statement mapping, recon-NAME.yaml. Defaults to the directory of --channels." placeholder:"DIR"`
	BankMapping   string     `help:"Mapping file of the bank account's statements, with the kind bill and a source. Day end then compares them with the books." placeholder:"FILE"`
	SigningKey    string     `help:"Ed25519 private key in PEM that signs messages and notifications. Use the same key in every region." placeholder:"FILE"`
	Keyset        string     `help:"Keyset that encrypts card tokens; see lockstep keyset create. Use the same one in every region." placeholder:"FILE"`
	RegionsFile   string     `help:"The regions file. Messages to subscribers' topics go to the Kafka that it lists for --region." placeholder:"FILE"`
	CreateTopics  bool       `help:"Create a subscriber's missing topic with the brokers' defaults. Without it, only the embedded broker gets one, with one partition."`
	Region        string     `help:"This region's name. With the embedded coordinator, it defaults to east." placeholder:"NAME"`

	Participant        string            `help:"The name under which the balances are registered. It must never change." default:"payments"`
	GatewayParticipant string            `help:"The name under which the channel payments and books are registered. It must never change." default:"gateway"`
	Schema             string            `help:"Schema of the balances' barrier. Regions that share a MySQL or MariaDB server need one each." name:"barrier-schema" placeholder:"NAME"`
	GatewayDB          string            `help:"Database of the gateway, if you ran the older gateway command with its own. Defaults to the first --db." name:"gateway-db" env:"LOCKSTEP_GATEWAY_DB" placeholder:"URL"`
	GatewayDBFile      gatewayDBFileFlag `embed:""`
	GatewaySchema      string            `help:"Schema of the gateway's barrier, if you ran the older gateway command with its own." name:"gateway-barrier-schema" placeholder:"NAME"`

	Monitors       []string      `help:"Certificates that may read /metrics and nothing else, named as in --allow-coordinator." name:"allow-monitor" placeholder:"NAME"`
	Clean          []string      `help:"Admin URLs of all the region's coordinators. Enables hourly deletion of expired barrier rows." placeholder:"URL"`
	AnswerAtCommit bool          `help:"Answer a balance payment once its commit is durable, before its confirms. This saves a round trip between the regions; see docs/regions.md. Set it in every region."`
	TargetLatency  time.Duration `help:"Under overload, refuse with 503 the balance requests that would take longer than about this time. 0 admits all requests." default:"1.5s"`
	DBConnections  int           `help:"Maximum connections from this process to one PostgreSQL or MySQL database. The balances and the gateway each use half." name:"db-connections" default:"64" placeholder:"N"`
	ShutdownDelay  time.Duration `help:"How long to keep serving after SIGTERM while /readyz fails, so that load balancers can stop sending requests." default:"0s"`
	DrainLimit     time.Duration `help:"How long to wait for calls in progress after SIGTERM." default:"10s"`

	CheckEveryPosting bool `help:"Check every posting for rows that were deleted by SQL, also at accounts with a long or compacted history. Their confirms may wait for a read of it; see docs/reference/replicated-sdk.md. Set it in every region."`

	Embedded embeddedFlags    `embed:"" group:"Without --coordinator"`
	Public   publicFlags      `embed:""`
	Listener listenerFlags    `embed:""`
	Rights   rightsFlags      `embed:""`
	Upstream coordinatorFlags `embed:""`
	Copy     copyFlags        `embed:""`

	topicPartitions int // of a missing topic on the embedded broker
}

// dbConnectionsMin is the smallest budget that is tested.
const dbConnectionsMin = 16

// Validate requires TLS off loopback.
func (c *paymentsCmd) Validate() error {
	switch embedded := c.Coordinator == ""; {
	case embedded && (c.Listener.Cert != "" || c.Upstream.usesTLS() || c.RegionsFile != ""):
		return errors.New("--tls-cert, --regions-file and TLS to a coordinator require --coordinator; the embedded one serves only loopback")
	case !embedded && (len(c.DB) == 0 || c.GatewayListen == ""):
		return errors.New("--coordinator requires --db and --gateway-listen")
	case !embedded && (c.RegionsFile == "") != (c.Region == ""):
		return errors.New("give --regions-file and --region together")
	case !embedded && c.PublicListen != "" && c.SigningKey == "":
		return errors.New("--public-listen requires --signing-key")
	case !embedded && c.CreateTopics && c.RegionsFile == "":
		return errors.New("--create-topics requires --regions-file and --region")
	case c.Channels != "" && c.PublicListen == "":
		return errors.New("--channels requires --public-listen")
	case strings.HasSuffix(c.Listen, ":0") || strings.HasSuffix(c.GatewayListen, ":0"):
		return errors.New("--listen and --gateway-listen need fixed ports, because coordinators call them")
	case c.Listener.AnonymousTries:
		return errors.New("--anonymous-tries does not apply: only coordinators send this service's tries")
	case c.Participant == c.GatewayParticipant:
		return errors.New("--participant and --gateway-participant must differ")
	case len(c.Monitors) > 0 && c.Listener.Cert == "":
		return errors.New("--allow-monitor requires --tls-cert")
	case c.DBConnections < dbConnectionsMin:
		return fmt.Errorf("--db-connections must be at least %d", dbConnectionsMin)
	case c.ShutdownDelay < 0:
		return errors.New("--shutdown-delay must not be negative")
	case c.TargetLatency < 0:
		return errors.New("--target-latency must not be negative")
	case len(c.DB) > 0 && c.sharesBarrier():
		return errors.New("--gateway-db and --db would share one barrier; omit --gateway-db, or give each its own barrier schema")
	}
	return cmp.Or(
		checkName("--participant", c.Participant), checkName("--gateway-participant", c.GatewayParticipant), c.Public.validate(c.PublicListen),
		c.Listener.validate(c.Listen), c.Listener.validate(cmp.Or(c.GatewayListen, c.Listen)), c.Upstream.validate(c.Coordinator, c.Clean), c.Copy.validate(),
		c.Rights.validate(&c.Listener),
	)
}

// gatewayDatabase returns where the gateway's tables are. Two participants in one database need a barrier each.
func (c *paymentsCmd) gatewayDatabase() (address, schema string) {
	if c.GatewayDB != "" || strings.HasPrefix(c.DB[0], "sqlite:") {
		return cmp.Or(c.GatewayDB, partOf(c.DB[0], "gateway")), c.GatewaySchema
	}
	return c.DB[0], cmp.Or(c.GatewaySchema, cmp.Or(c.Schema, barrier.DefaultSchema)+"_gateway")
}

func (c *paymentsCmd) sharesBarrier() bool {
	address, schema := c.gatewayDatabase()
	same := func(db string) bool { return partOf(db, "merchant") == address }
	return cmp.Or(schema, barrier.DefaultSchema) == cmp.Or(c.Schema, barrier.DefaultSchema) && slices.ContainsFunc(c.DB, same)
}

// Run serves until ctx ends.
func (c *paymentsCmd) Run(ctx context.Context, log *slog.Logger) (err error) {
	c.Listener.CoordinatorTries = c.Listener.Cert != ""
	c.Listener.openReadiness = true
	c.Listener.monitors = c.Monitors
	if err := errors.Join(c.Rights.load(&c.Listener, log), c.Upstream.load(log)); err != nil {
		return err
	}
	set := &assembly{upstream: &c.Upstream, clean: c.Clean, connections: c.DBConnections / 2, log: log}
	defer func() { err = errors.Join(err, set.close()) }()
	var own *embedded
	if c.Coordinator == "" {
		if own, err = prepareEmbedded(c, set); err != nil {
			return fmt.Errorf("--data-dir %s: %w", c.Embedded.DataDir, err)
		}
	}
	config, err := c.readFiles(set)
	if err := errors.Join(err, set.dial(c.Coordinator)); err != nil {
		return err
	}
	service, err := c.open(ctx, set, config)
	if err != nil {
		return err
	}
	all := newServers(service, log)
	set.onClose(all.close)
	err = errors.Join(
		all.startPublic(&c.Public, c.PublicListen, ""),
		all.startPrivate(&c.Listener, "--gateway-listen", c.GatewayListen, "", service.Handler(), payments.OperatorPaths),
		all.startPrivate(&c.Listener, "--listen", c.Listen, "", unreadyAfter(ctx, service.JoinedHandler()), slices.Concat(apiPaths, payments.JoinedPaths)),
	)
	if err == nil && own != nil {
		err = own.start(ctx, all.fail)
	}
	if err != nil {
		return err
	}
	serving, stop := delayShutdown(ctx, c.ShutdownDelay, log)
	defer stop()
	set.run(serving, func(ctx context.Context) { service.Balances.Settle(ctx, time.Second) })
	return all.wait(serving, c.DrainLimit)
}

func (c *paymentsCmd) readFiles(set *assembly) (payments.Config, error) {
	config, err := set.gatewayConfig(c.GatewayParticipant, c.Channels, c.SigningKey)
	if err != nil {
		return config, err
	}
	if c.Keyset != "" {
		if config.Keyset, err = encryption.Open(c.Keyset, false, set.log); err != nil {
			return config, fmt.Errorf("--keyset: %w", err)
		}
	}
	config.Mappings = map[string]*channelfile.Mapping{}
	for _, name := range slices.Sorted(maps.Keys(config.Channels)) {
		config.Mappings[name], err = channelfile.LoadMapping(filepath.Join(cmp.Or(c.Mappings, filepath.Dir(c.Channels)), "recon-"+name+".yaml"))
		if err != nil {
			return config, fmt.Errorf("--mappings: day end needs the layout of channel %s's statements: %w", name, err)
		}
	}
	if c.BankMapping != "" {
		if config.BankMapping, err = payments.LoadBankMapping(c.BankMapping, config.Channels); err != nil {
			return config, fmt.Errorf("--bank-mapping: %w", err)
		}
	}
	if c.RegionsFile == "" {
		return config, nil
	}
	writer, err := newPublisher(c.RegionsFile, c.Region, set.log)
	if err == nil {
		if writer.newPartitions = c.topicPartitions; c.CreateTopics {
			writer.newPartitions = -1
		}
		set.onClose(writer.Close)
		config.Publish = writer.publish
	}
	return config, err
}

// open migrates the databases.
func (c *paymentsCmd) open(ctx context.Context, set *assembly, config payments.Config) (*payments.Service, error) {
	if err := makeDirectories(c.DB); err != nil {
		return nil, err
	}
	openBalances := func(offered balance.Options) (*balance.Service, error) {
		return set.openBalances(ctx, offered, c.Participant, c.Schema, c.DB)
	}
	openGateway := func() (*branch.Participant, error) {
		address, schema := c.gatewayDatabase()
		return set.openGateway(ctx, address, schema)
	}
	config.Coordinator = set.coordinator.MergeReads(config.Name)
	config.CopyMayCall = c.Copy.MayCall
	config.CheckEveryPosting = c.CheckEveryPosting
	service, err := payments.Open(ctx, config, openBalances, openGateway)
	if err == nil {
		service.Balances.TargetLatency, service.Balances.AnswerAtCommit = c.TargetLatency, c.AnswerAtCommit
	}
	return service, err
}
