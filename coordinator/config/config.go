// Package config is the coordinator's configuration: flags, then environment, then a file, then defaults.
//
// The law it keeps: every fault is reported at once, each line beginning with the key it is about; a key that is not
// known is a fault; a secret is never printed. The reference in docs/reference/config.md is generated from the struct,
// and a test holds both and the sample in deploy/ together.
package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"gopkg.in/yaml.v3"
)

// Config of a coordinator process. The tags are kong's; the keys of the file are the flags' names.
type Config struct {
	Config string `help:"YAML file with any of the keys below." placeholder:"FILE" group:"General"`

	Embedded bool   `help:"Run etcd inside this process, for a single coordinator." group:"Store"`
	DataDir  string `help:"Directory of the embedded etcd and its SQLite journal. Required with --embedded." placeholder:"DIR" group:"Store"`

	EtcdEndpoints []string `help:"Endpoints of the region's etcd cluster, instead of --embedded." placeholder:"HOST:PORT" group:"Store"`
	EtcdCa        string   `name:"etcd-ca" help:"CA of the etcd servers' certificates. Enables TLS." placeholder:"FILE" group:"Store"`
	EtcdCert      string   `help:"Client certificate for etcd." placeholder:"FILE" group:"Store"`
	EtcdKey       string   `help:"Key of --etcd-cert." placeholder:"FILE" group:"Store"`
	JournalUrl    string   `name:"journal-url" help:"SQL journal shared by the region's coordinators: postgres://… or mysql://…. With --embedded it defaults to SQLite in the data directory." placeholder:"URL" secret:"true" group:"Store"`

	JournalDatabases     []string `help:"Spread the journal by slot over these PostgreSQL or MySQL databases, instead of --journal-url. Their order is permanent. See docs/scaling.md." placeholder:"URL" secret:"true" group:"Store"`
	JournalDatabaseFiles []string `help:"Read --journal-databases from these files, one URL in each. Each new connection uses its file's current user and password." placeholder:"FILE" group:"Store"`

	JournalUrlFile   string   `help:"Read --journal-url from this file. Each new connection uses its current user and password." placeholder:"FILE" group:"Store"`
	EtcdUser         string   `help:"User name for etcd authentication." placeholder:"NAME" group:"Store"`
	EtcdPasswordFile string   `help:"File with the password of --etcd-user." placeholder:"FILE" group:"Store"`
	EtcdPrefix       string   `help:"Prefix for every etcd key, such as /staging, to share a cluster. Do not change it after the first start." placeholder:"PREFIX" group:"Store"`
	EtcdClusters     []string `help:"Every endpoint of every etcd cluster, if the region spreads its slots over several. Number the clusters from 0. This coordinator serves the cluster in --etcd-endpoints." placeholder:"NUMBER=HOST:PORT" group:"Store"`
	EtcdQuotaBytes   int64    `help:"The cluster's --quota-backend-bytes, used if etcd does not report it." default:"0" group:"Store"`
	EtcdCompaction   string   `help:"When Lockstep compacts an external etcd: always, never, or auto (only if it has no other application's keys)." default:"auto" group:"Store"`
	RefuseMovedEtcd  bool     `help:"With regions: refuse to start on a copy of an etcd that was taken while a coordinator was using it. Without this, the copy is refused only if the arbiter or a reachable region knows of a later state." group:"Store"`
	RebindStores     string   `help:"Start although the etcd and the journal do not belong together, or on outdated stores when no region survives. Pass the one-time code from the startup error." placeholder:"CODE" group:"Store"`

	KeepFinished time.Duration `help:"How long to keep the full records of finished transactions." default:"24h" group:"Store"`
	KeepOutcomes time.Duration `help:"How long to keep the outcomes of finished transactions, so that a late retry gets the original result." default:"744h" group:"Store"`
	KeepEntries  time.Duration `help:"How long replicated participants keep each branch's entry and barrier rows before compacting them; at least --keep-outcomes. 0 keeps them." default:"744h" group:"Store"`

	Region           string   `help:"Name of this region." default:"local" group:"General"`
	RegionsFile      string   `help:"YAML file with the addresses of the arbiter and all regions. Enables multi-region mode. --context is an alias." aliases:"context" placeholder:"FILE" group:"Regions"`
	ArbiterEndpoints []string `help:"Client addresses of the arbiter's members. Overrides the regions file." placeholder:"HOST:PORT" group:"Regions"`
	Durability       string   `help:"Default durability of decisions: regional, or global (survives the loss of the region; requires --regions-file)." default:"regional" group:"Regions"`

	Survive          string        `help:"With the value region, every decision is global, and the coordinators fail a region over and back by themselves. Set it on all of them. See docs/survive-region.md." placeholder:"region" group:"Regions"`
	DrainOnStop      time.Duration `help:"With --survive region: on SIGTERM, the last coordinator of a region first hands its slots to another region, for at most this long. They return after the restart." default:"0s" group:"Regions"`
	FailbackAfter    time.Duration `help:"With --survive region: how long a region that has rejoined must be healthy before it gets its slots back." default:"60s" group:"Regions"`
	ArbiterBudgetMib int64         `help:"With --survive region: the arbiter keeps the decisions that a failed region lacks until it uses so many MiB, or half of its quota. Unfinished sagas and workflows may use half of it. 0 means until it is full." default:"512" group:"Regions"`

	LogLevel string `help:"Log level: debug, info, warn or error." default:"info" group:"General"`
	LogJson  bool   `name:"log-json" help:"Write logs as JSON instead of text." group:"General"`

	MaxUnreplicatedAge time.Duration `help:"Limit the data that a failover can lose. If a commit has not reached another live region within this time, new transactions use global durability or get 503. At least 5s; 0 means no limit." default:"0s" group:"Regions"`

	ReadyWithoutKafka bool `help:"Stay ready while this region's Kafka fails. Transactions continue, but are not replicated until it recovers. With --survive region, a coordinator always stays ready, and replication continues." group:"Regions"`

	DriftScan                string        `help:"Drift scanning by one elected coordinator: detect, repair (also apply automatic repairs) or off." default:"detect" placeholder:"MODE" group:"Regions"`
	DriftScanInterval        time.Duration `help:"Time between scans of recent transactions." default:"10s" group:"Regions"`
	DriftScanShare           float64       `help:"Share of one core that all drift scanning may use, at most 1. With 0, scans of recent transactions and balances have no limit, and scans of older data use 0.05." default:"0" group:"Regions"`
	DriftScanAllowUnreadable bool          `help:"Accept participants that no drift scan can read. Status still lists them, but not as a problem." group:"Regions"`

	ReconState string `help:"Database of lockstep recon (its --state), whose cases the console then shows: postgres://…, mysql://… or sqlite:FILE." placeholder:"URL" secret:"true" group:"Listeners"`

	Console string `help:"Web console at /console/ on the admin address: on, read-only or off." default:"on" placeholder:"MODE" group:"Listeners"`

	HttpAddr  string `name:"http-addr" help:"Listen address for the native API over HTTP, and for DTM's HTTP and JSON-RPC protocols." default:"127.0.0.1:36789" placeholder:"HOST:PORT" group:"Listeners"`
	GrpcAddr  string `name:"grpc-addr" help:"Listen address for DTM's gRPC protocol, the native API and other coordinators." default:"127.0.0.1:36790" placeholder:"HOST:PORT" group:"Listeners"`
	AdminAddr string `help:"Listen address for the admin API, the console, metrics, health checks and profiles." default:"127.0.0.1:36788" placeholder:"HOST:PORT" group:"Listeners"`
	// AdvertiseGrpc is where the other coordinators reach GrpcAddr.
	AdvertiseGrpc string `help:"Address at which other coordinators reach --grpc-addr. Defaults to the listen address." placeholder:"HOST:PORT" group:"Listeners"`
	AddrFile      string `help:"Write the listening addresses to this file as JSON. Useful with port 0." placeholder:"FILE" group:"Listeners"`

	TlsCert     string   `help:"Certificate for all listeners and for calls to other coordinators. Reloaded when the file changes." placeholder:"FILE" group:"Security"`
	TlsKey      string   `help:"Key of --tls-cert." placeholder:"FILE" group:"Security"`
	TlsClientCa string   `name:"tls-client-ca" help:"CA of the clients' and coordinators' certificates. Enables authentication by certificate." placeholder:"FILE" group:"Security"`
	TlsPeerName string   `help:"CommonName, URI or DNS name that only coordinators' certificates have. Defaults to the first such name in --tls-cert." placeholder:"NAME" group:"Security"`
	Tokens      string   `help:"File of bearer tokens, with one \"ROLE NAME SHA256\" per line. Reloaded when it changes. Create a token with lockstep token new." placeholder:"FILE" group:"Security"`
	AllowFrom   []string `help:"Networks whose DTM clients need no credentials. DTM's gRPC clients cannot send a token." placeholder:"CIDR" group:"Security"`
	Insecure    bool     `help:"Allow listening off loopback without TLS or authentication. For closed networks only; logs a warning." group:"Security"`

	StrictAccess bool     `help:"Treat a certificate without a role as a viewer, accept OU=application, and hide unmasked records from viewers. See docs/access.md." group:"Security"`
	Tenants      []string `help:"Credentials that share a tenant, with its transactions and idempotency keys. Use the same list on every coordinator." placeholder:"CREDENTIAL=TENANT" group:"Security"`
	TenantKeys   string   `help:"Stage of moving idempotency keys from credentials to their tenant: prepare, migrate or shared. See docs/access.md." default:"migrate" placeholder:"STAGE" group:"Security"`

	ParticipantTenants []string `help:"Without regions: a participant's base URL and a tenant that may use it. Repeat it for each tenant. With regions, use lockstep participant set --tenant." placeholder:"URL=TENANT" group:"Security"`
	RegisteredOnly     bool     `help:"Let only admins use branch URLs of unknown participants, so that another host name cannot bypass a participant's tenants." group:"Security"`

	ParticipantDatabases    []string `help:"Without regions: the name and base URL of an SDK participant, so that Lockstep detects a replaced or restored database. With regions, every registered participant is checked." placeholder:"NAME=URL" group:"Security"`
	TrustNewDatabaseServers bool     `help:"Let a participant's database serve after a promotion or a restart of its server, although a region that owns slots is unreachable. If the previous server still runs, a balance can then be spent twice." group:"Security"`

	Keyset         string `help:"Tink keyset that encrypts transactions in etcd, the journal, Kafka and the arbiter. Reloaded when the file changes. See docs/encryption.md." placeholder:"FILE" group:"Security"`
	KeysetReadOnly bool   `help:"Decrypt with --keyset, but store new data unencrypted. Use it until every coordinator has the keyset." group:"Security"`

	OidcIssuer           string        `help:"Issuer URL of an OpenID Connect provider for signing in on the admin address. Anonymous callers are then refused on every listener. See docs/sign-in.md." placeholder:"URL" group:"Sign-in"`
	OidcClientId         string        `help:"Client ID registered at the provider. ID tokens must have it as their audience." placeholder:"ID" group:"Sign-in"`
	OidcClientSecretFile string        `help:"File with the client secret. Omit it for a public client." placeholder:"FILE" group:"Sign-in"`
	OidcRedirectUrl      string        `help:"URL of /auth/callback as browsers reach it. Without it, only ID tokens sent as bearer tokens are accepted." placeholder:"URL" group:"Sign-in"`
	OidcCa               string        `help:"CA that signed the provider's certificate, instead of the system's." placeholder:"FILE" group:"Sign-in"`
	OidcTrustedClients   []string      `help:"Other client IDs whose ID tokens for --oidc-client-id are accepted, such as a command-line login." placeholder:"ID" group:"Sign-in"`
	OidcScopes           []string      `help:"Scopes to request in addition to openid, profile and email." placeholder:"SCOPE" group:"Sign-in"`
	OidcNameClaim        string        `help:"ID token claim with the user's name for the audit. Users must not be able to change it." default:"email" placeholder:"CLAIM" group:"Sign-in"`
	OidcGroupsClaim      string        `help:"ID token claim with the user's groups." default:"groups" placeholder:"CLAIM" group:"Sign-in"`
	OidcRoles            []string      `help:"Role of each group: viewer, operator or admin. A user gets the highest role of their groups." placeholder:"GROUP=ROLE" group:"Sign-in"`
	OidcMfaAmr           []string      `help:"Values of the amr claim that count as a multi-factor login. Defaults to mfa, unless --oidc-mfa-acr is set." placeholder:"VALUE" group:"Sign-in"`
	OidcMfaAcr           []string      `help:"Values of the acr claim that count as a multi-factor login. /auth/login?mfa=1 requests them." placeholder:"VALUE" group:"Sign-in"`
	SessionKeyFile       string        `help:"File with a random secret of at least 32 characters that protects browser sessions. Share it between coordinators. Without it, a session works on one coordinator until it restarts." placeholder:"FILE" group:"Sign-in"`
	SessionLifetime      time.Duration `help:"How long a browser session lasts. 0 means 8h." default:"0s" group:"Sign-in"`

	BranchAllow []string `help:"Allowed branch destinations: networks, addresses, host names or *.domain. Defaults to all but link-local and cloud metadata addresses." placeholder:"PATTERN" group:"Branches"`

	BranchCa   string `name:"branch-ca" help:"CA of the participants' certificates, for https:// and grpcs:// branches. Defaults to the system's CAs." placeholder:"FILE" group:"Branches"`
	BranchCert string `help:"Client certificate for calls to participants. Reloaded when the file changes." placeholder:"FILE" group:"Branches"`
	BranchKey  string `help:"Key of --branch-cert." placeholder:"FILE" group:"Branches"`

	BranchProxy         bool          `help:"Send HTTP branch calls through the proxy in HTTP_PROXY, HTTPS_PROXY and NO_PROXY." group:"Branches"`
	BranchConnectionAge time.Duration `help:"How long a connection to a participant takes new calls before it is replaced." default:"1m" group:"Branches"`

	TimeoutToFail  time.Duration `help:"Timeout of a TCC, XA or prepared message whose client sets none. 0 means 35s." default:"0s" group:"Transactions"`
	RequestTimeout time.Duration `help:"Timeout of a branch call if the client sets none. 0 means 3s." default:"0s" group:"Transactions"`
	RetryInterval  time.Duration `help:"First pause after a failed call, and the pause after ONGOING, if the client sets none. 0 means 500ms and 10s." default:"0s" group:"Transactions"`

	DtmAnswers          bool   `help:"Interpret participants' responses in native transactions by DTM's rules: a web page or an unknown dtm_result is a success, and an invalid try is retried." group:"Transactions"`
	MissingTry          string `help:"What Execute does with a branch that has neither try_url nor no_try: refuse, allow (confirm it without a try), or fenced (refuse it only for participants known to use Lockstep's protocol)." default:"fenced" placeholder:"RULE" group:"Transactions"`
	SkipCommitChecks    bool   `help:"Accept any addresses for branches at replicated participants, commit without checking their holds, and leave stray holds open. See docs/reference/commit-checks.md." group:"Transactions"`
	WaitForLostBranches bool   `help:"While a slot recovers from a failover, answer 503 to a client's commit at replicated participants, unless its branches conserve a declared quantity. Every TCC commit there also waits for the databases of a failed region that still owns slots. See docs/reference/commit-checks.md." group:"Transactions"`
	QuotedKeys          string `help:"How a new idempotency key in double quotes is stored: unquote, literal, or auto to unquote only in a new --embedded data directory without regions. See docs/reference/native-api.md." default:"auto" placeholder:"RULE" group:"Transactions"`

	Registry     string `help:"Service registry for discovery:/// targets and --register-as: etcd://HOST:PORT[,HOST:PORT] or consul://HOST:PORT." placeholder:"URL" secret:"true" group:"Discovery"`
	RegistryFile string `help:"Read --registry from this file." placeholder:"FILE" group:"Discovery"`
	RegisterAs   string `help:"List the advertised gRPC address in --registry under this name, for go-zero and Kratos clients." placeholder:"NAME" group:"Discovery"`

	BranchesMax       int           `help:"Maximum number of branches per transaction." default:"500" group:"Limits"`
	BodyBytesMax      int64         `help:"Maximum request size in bytes." default:"1048576" group:"Limits"`
	PayloadBytesMax   int           `help:"Maximum total payload size per transaction, in bytes." default:"524288" group:"Limits"`
	LiveMax           int           `help:"Maximum open transactions per process. New ones are refused above it." default:"2000000" group:"Limits"`
	UnsavedMax        int           `help:"Maximum transactions waiting to be saved. New transactions are refused above it, and new messages above half of it." default:"20000" group:"Limits"`
	BeginsPerSecond   float64       `help:"Maximum new transactions per second for each tenant. 0 means no limit." default:"0" group:"Limits"`
	BranchInflightMax int           `help:"Maximum concurrent calls to one destination." default:"256" group:"Branches"`
	BreakerFails      int           `help:"Consecutive failures that open a destination's circuit breaker." default:"20" group:"Branches"`
	BreakerPause      time.Duration `help:"Time between probe calls while a circuit breaker is open." default:"1s" group:"Branches"`
	WaitMax           time.Duration `help:"Maximum time that a request waits for a transaction's result." default:"60s" group:"Limits"`
	MemberTtl         time.Duration `name:"member-ttl" help:"Time after which a dead coordinator's slots are taken over." default:"3s" group:"General"`
	ShutdownDelay     time.Duration `help:"How long to keep serving after SIGTERM while /readyz fails, so that load balancers stop sending first." default:"0s" group:"General"`
	DrainTimeout      time.Duration `help:"How long a shutdown waits for requests in progress." default:"10s" group:"General"`

	AlertWebhook string `help:"URL that receives a POST when a branch call keeps failing." placeholder:"URL" secret:"true" group:"Observability"`
	AlertFails   int    `help:"Consecutive failures of a branch call that trigger the webhook." default:"3" group:"Observability"`
	PyroscopeUrl string `name:"pyroscope-url" help:"Send profiles, labelled by mode and phase, to this Pyroscope server." placeholder:"URL" secret:"true" group:"Observability"`
	DebugClock   bool   `help:"Let POST /debug/clock/advance?by=35s on the admin address advance the clock. For tests only; logs a warning." group:"Observability"`

	AlertWebhookFile string `help:"Read --alert-webhook from this file." placeholder:"FILE" group:"Observability"`
	PyroscopeUrlFile string `help:"Read --pyroscope-url, which may include USER:PASSWORD@, from this file." placeholder:"FILE" group:"Observability"`
	PyroscopeTenant  string `help:"Tenant ID for a multi-tenant Pyroscope server." placeholder:"ID" group:"Observability"`

	OtlpEndpoint     string  `help:"Send traces to this OTLP/gRPC receiver, such as http://127.0.0.1:4317. See docs/monitoring.md." placeholder:"URL" group:"Observability"`
	TraceSampleRatio float64 `help:"Share of requests that are traced if the client sends no trace context." default:"1" group:"Observability"`
}

// Key is the name of a field: its flag, its key in the file, and, in upper snake case behind LOCKSTEP_, its variable.
func Key(f reflect.StructField) string {
	if n := f.Tag.Get("name"); n != "" {
		return n
	}
	var b strings.Builder
	for i, r := range f.Name {
		if r >= 'A' && r <= 'Z' {
			if i > 0 {
				b.WriteByte('-')
			}
			r += 'a' - 'A'
		}
		b.WriteRune(r)
	}
	return b.String()
}

// EnvName is the environment variable of a key.
func EnvName(key string) string {
	return "LOCKSTEP_" + strings.ToUpper(strings.ReplaceAll(key, "-", "_"))
}

// Keys lists every key in the order of the struct.
func Keys() []string {
	t := reflect.TypeFor[Config]()
	var out []string
	for i := range t.NumField() {
		out = append(out, Key(t.Field(i)))
	}
	return out
}

// ReadFile reads a configuration file: its keys and their values as text. Every key that is not known is a fault, and
// all of them are reported together.
func ReadFile(path string) (map[string]string, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("config: %w", err)
	}
	var doc, more yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(raw))
	if err := dec.Decode(&doc); err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("config: %s is not valid YAML: %w", path, err)
	}
	if err := dec.Decode(&more); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("config: %s holds more than one document: put all keys into the first", path)
	}
	out := map[string]string{}
	if len(doc.Content) == 0 {
		return out, nil
	}
	root := doc.Content[0]
	if root.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("config: %s must hold keys and values", path)
	}
	known := map[string]bool{}
	for _, k := range Keys() {
		known[k] = k != "config"
	}
	var errs []error
	for i := 0; i+1 < len(root.Content); i += 2 {
		k, v := root.Content[i], root.Content[i+1]
		if !known[k.Value] {
			errs = append(errs, fmt.Errorf("%s: unknown key in %s line %d%s", k.Value, path, k.Line, suggest(k.Value)))
			continue
		}
		if _, twice := out[k.Value]; twice {
			errs = append(errs, fmt.Errorf("%s: duplicate key in %s (line %d)", k.Value, path, k.Line))
		}
		switch v.Kind {
		case yaml.ScalarNode:
			out[k.Value] = scalar(v)
		case yaml.SequenceNode:
			var items []string
			for _, it := range v.Content {
				if it.Kind != yaml.ScalarNode || scalar(it) == "" || strings.Contains(it.Value, ",") && k.Value != "oidc-roles" && k.Value != "journal-databases" {
					errs = append(errs, fmt.Errorf("%s: each list item must be a single value (%s line %d)", k.Value, path, it.Line))
					continue
				}
				items = append(items, strings.ReplaceAll(it.Value, ",", `\,`)) // LDAP group names and URLs with several hosts have commas
			}
			out[k.Value] = strings.Join(items, ",")
		case yaml.DocumentNode, yaml.MappingNode, yaml.AliasNode:
			errs = append(errs, fmt.Errorf("%s: expected a value or a list (%s line %d)", k.Value, path, v.Line))
		}
	}
	return out, errors.Join(errs...)
}

// scalar is a value as text; YAML's null, however it is written, is the empty text.
func scalar(n *yaml.Node) string {
	if n.Tag == "!!null" {
		return ""
	}
	return n.Value
}

// suggest names the known key that is nearest to a mistyped one.
func suggest(key string) string {
	best, dist := "", 4
	for _, k := range Keys() {
		if d := distance(key, k); d < dist {
			best, dist = k, d
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %s?", best)
}

// distance is Levenshtein's.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := 1; i <= len(a); i++ {
		prev := row[0]
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := prev
			if a[i-1] != b[j-1] {
				cost++
			}
			prev = row[j]
			row[j] = min(cost, row[j]+1, row[j-1]+1)
		}
	}
	return row[len(b)]
}

// Check reports everything that is wrong with the values, each line beginning with its key; nil when they are sound.
func (c *Config) Check() error {
	c, errs := c.readSecrets()
	bad := func(key, format string, args ...any) { errs = append(errs, fmt.Errorf(key+": "+format, args...)) }
	switch {
	case c.Embedded && len(c.EtcdEndpoints) > 0:
		bad("etcd-endpoints", "choose one store: --embedded, or an external cluster")
	case !c.Embedded && len(c.EtcdEndpoints) == 0:
		bad("embedded", "no store: give --embedded --data-dir DIR, or --etcd-endpoints and --journal-url")
	case c.Embedded && c.DataDir == "":
		bad("data-dir", "the embedded etcd needs a directory")
	case !c.Embedded && c.JournalUrl == "" && c.JournalUrlFile == "" && len(c.JournalDatabases)+len(c.JournalDatabaseFiles) == 0:
		bad("journal-url", "coordinators on an external etcd share a journal: give postgres://… or mysql://…")
	}
	if c.JournalUrl != "" {
		u, err := url.Parse(c.JournalUrl)
		if err != nil {
			bad("journal-url", "it is not a URL")
		} else if u.Scheme != "postgres" && u.Scheme != "postgresql" && u.Scheme != "mysql" && u.Scheme != "sqlite" {
			bad("journal-url", "scheme %q is not one of postgres, mysql, sqlite", u.Scheme)
		} else if u.Scheme == "sqlite" && !c.Embedded {
			bad("journal-url", "SQLite cannot be shared by coordinators: give postgres://… or mysql://…")
		}
	}
	c.checkJournalDatabases(bad)
	c.checkRequestRules(bad)
	if _, err := access.ParseTenants(c.Tenants, c.TenantKeys); err != nil {
		bad("tenants", "%v", err)
	}
	if !slices.Contains([]string{"", "prepare", "migrate", "shared"}, c.TenantKeys) {
		bad("tenant-keys", "%q is not prepare, migrate or shared", c.TenantKeys)
	}
	for key, addr := range map[string]string{"http-addr": c.HttpAddr, "grpc-addr": c.GrpcAddr, "admin-addr": c.AdminAddr} {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			bad(key, "%q is not HOST:PORT", addr)
			continue
		}
		if !loopback(host) && !c.Insecure && c.TlsCert == "" {
			bad(key, "%s is not loopback: give --tls-cert and --tls-key (or --insecure on a closed network)", addr)
		}
	}
	if named := c.Authenticates(); !named && !c.Insecure && !(Loopback(c.HttpAddr) && Loopback(c.GrpcAddr) && Loopback(c.AdminAddr)) {
		bad("tokens", "a listener off loopback requires authentication: give --tokens or --tls-client-ca or --oidc-issuer (or --insecure on a closed network)")
	}
	if len(c.EtcdEndpoints) > 0 && !c.Insecure && c.TlsClientCa == "" && (c.Authenticates() || c.TlsCert != "") {
		bad("tls-client-ca", "the coordinators of a region authenticate each other by certificate: give --tls-cert, --tls-key and --tls-client-ca")
	}
	if c.AdvertiseGrpc != "" {
		if _, _, err := net.SplitHostPort(c.AdvertiseGrpc); err != nil {
			bad("advertise-grpc", "%q is not HOST:PORT", c.AdvertiseGrpc)
		}
	}
	for _, pair := range [][4]string{{"tls-cert", c.TlsCert, "tls-key", c.TlsKey}, {"etcd-cert", c.EtcdCert, "etcd-key", c.EtcdKey}, {"branch-cert", c.BranchCert, "branch-key", c.BranchKey}} {
		if (pair[1] == "") != (pair[3] == "") {
			bad(pair[0], "%s and %s must be given together", pair[0], pair[2])
		}
	}
	for key, file := range map[string]string{"tls-cert": c.TlsCert, "tls-key": c.TlsKey, "tls-client-ca": c.TlsClientCa, "tokens": c.Tokens, "etcd-ca": c.EtcdCa, "etcd-cert": c.EtcdCert, "etcd-key": c.EtcdKey, "branch-ca": c.BranchCa, "branch-cert": c.BranchCert, "branch-key": c.BranchKey} {
		if file == "" {
			continue
		}
		if f, err := os.Open(file); err != nil {
			bad(key, "%v", err)
		} else {
			f.Close()
		}
	}
	if c.TlsCert == "" && c.TlsClientCa != "" {
		bad("tls-client-ca", "client certificates need --tls-cert")
	}
	for _, n := range c.AllowFrom {
		if _, err := netip.ParsePrefix(n); err != nil {
			bad("allow-from", "%q is not a network such as 10.0.0.0/8", n)
		}
	}
	switch {
	case c.Durability != "regional" && c.Durability != "global":
		bad("durability", "%q is neither regional nor global", c.Durability)
	case c.Durability == "global" && c.RegionsFile == "":
		bad("durability", "global needs an arbiter: give --regions-file")
	}
	if c.MaxUnreplicatedAge != 0 && c.MaxUnreplicatedAge < 5*time.Second {
		bad("max-unreplicated-age", "%v is neither 0 nor at least 5s; healthy replication takes about 3s to confirm", c.MaxUnreplicatedAge)
	}
	switch c.LogLevel {
	case "debug", "info", "warn", "error":
	default:
		bad("log-level", "%q is none of debug, info, warn, error", c.LogLevel)
	}
	if c.Region == "" || len(c.Region) > 32 || strings.ContainsFunc(c.Region, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '-')
	}) {
		bad("region", "%q is not a valid name: use at most 32 lowercase letters, digits and dashes", c.Region)
	}
	for key, d := range map[string]time.Duration{"keep-finished": c.KeepFinished, "keep-outcomes": c.KeepOutcomes, "breaker-pause": c.BreakerPause, "wait-max": c.WaitMax, "drain-timeout": c.DrainTimeout} {
		if d <= 0 {
			bad(key, "%v is not a positive duration", d)
		}
	}
	if c.ShutdownDelay < 0 {
		bad("shutdown-delay", "%v is negative", c.ShutdownDelay)
	}
	if c.KeepEntries < 0 {
		bad("keep-entries", "%v is negative", c.KeepEntries)
	}
	if c.KeepOutcomes < c.KeepFinished {
		bad("keep-outcomes", "%v is shorter than keep-finished %v", c.KeepOutcomes, c.KeepFinished)
	}
	if c.MemberTtl < 2*time.Second || c.MemberTtl > 5*time.Minute {
		bad("member-ttl", "%v is out of range: 2s to 5m", c.MemberTtl)
	}
	for key, n := range map[string]int64{"branches-max": int64(c.BranchesMax), "body-bytes-max": c.BodyBytesMax, "payload-bytes-max": int64(c.PayloadBytesMax), "live-max": int64(c.LiveMax), "unsaved-max": int64(c.UnsavedMax), "branch-inflight-max": int64(c.BranchInflightMax), "breaker-fails": int64(c.BreakerFails), "alert-fails": int64(c.AlertFails)} {
		if n < 1 {
			bad(key, "%d is less than 1", n)
		}
	}
	if c.PayloadBytesMax > 900<<10 {
		bad("payload-bytes-max", "%d bytes do not fit into one etcd request: at most 921600", c.PayloadBytesMax)
	}
	if c.BeginsPerSecond < 0 {
		bad("begins-per-second", "%v is negative", c.BeginsPerSecond)
	}
	for key, raw := range map[string]string{"alert-webhook": c.AlertWebhook, "pyroscope-url": c.PyroscopeUrl} {
		if raw == "" {
			continue
		}
		if u, err := url.Parse(raw); err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
			bad(key, "it is not an http or https URL")
		}
	}
	c.checkBranchSettings(bad)
	c.checkClusterSettings(bad)
	c.checkSignInSettings(bad)
	c.checkControlSettings(bad)
	c.checkKeyset(bad)
	c.checkTracing(bad)
	sortErrors(errs)
	return errors.Join(errs...)
}

// JournalAddress is the journal's URL: SQLite in the data directory beside an embedded etcd.
func (c *Config) JournalAddress() string {
	if c.JournalUrl != "" {
		return c.JournalUrl
	}
	return "sqlite:" + filepath.Join(c.DataDir, "journal.db")
}

// loopback says that a host is this machine alone.
func loopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}

// Loopback says that an address (host:port) is this machine alone.
func Loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && loopback(host)
}
