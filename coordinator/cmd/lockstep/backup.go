package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/backup"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/internal/encryption"
	"github.com/lockstep-tx/lockstep/region/registry"
)

type backupCmd struct {
	Create struct {
		Region  backupRegionCmd  `cmd:"" help:"Back up a running region: its etcd, journal and participant databases. Takes the coordinator's configuration."`
		Arbiter backupArbiterCmd `cmd:"" help:"Back up the running arbiter."`
	} `cmd:"" help:"Create a backup in a new directory or S3 prefix, then read it back and verify it."`
	Verify  backupVerifyCmd  `cmd:"" help:"Check every file of a backup. Exits with 1 if the backup is damaged."`
	Extract backupExtractCmd `cmd:"" help:"Write one participant's database dump to a new file, verified and decrypted. Use it to restore only that database."`
	Restore struct {
		Region  restoreRegionCmd  `cmd:"" help:"Restore a stopped region into empty stores. Takes the coordinator's configuration."`
		Arbiter restoreArbiterCmd `cmd:"" help:"Restore one arbiter member. Restore every member from the same backup."`
	} `cmd:"" help:"Verify a backup and restore it. Existing data is never overwritten."`
	TakeOver backupTakeOverCmd `cmd:"" help:"Let a restored deployment call participants that were not restored with it. The original must no longer use them."`
}

type backupLocation struct {
	Location   string `arg:"" help:"A directory, or s3://BUCKET/PREFIX."`
	S3Endpoint string `name:"s3-endpoint" help:"URL of the S3 service. The credentials are AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY." placeholder:"URL" env:"AWS_ENDPOINT_URL_S3"`

	BackupKeyset string `help:"Encrypt or decrypt the backup with this file from lockstep keyset create." placeholder:"FILE"`
}

func (c *backupLocation) store(e *env) (backup.Store, error) {
	store, err := backup.OpenStore(c.Location, backup.S3{
		Endpoint: c.S3Endpoint, Region: e.getenv("AWS_REGION"),
		AccessKey: e.getenv("AWS_ACCESS_KEY_ID"), SecretKey: e.getenv("AWS_SECRET_ACCESS_KEY"), SessionToken: e.getenv("AWS_SESSION_TOKEN"),
	})
	if err != nil {
		return store, usageError{err}
	}
	if c.BackupKeyset != "" {
		if store.Keys, err = encryption.Cipher(c.BackupKeyset); err != nil {
			return store, usageError{fmt.Errorf("--backup-keyset: %w", err)}
		}
	}
	return store, nil
}

// fetch verifies the backup and passes its local copy to use. An empty kind accepts any backup.
func (c *backupLocation) fetch(e *env, kind backup.Kind, use func(*backup.Local) error) (err error) {
	store, err := c.store(e)
	if err != nil {
		return err
	}
	local, err := backup.Fetch(e.ctx, store)
	if err != nil {
		return fmt.Errorf("%s: %w; nothing was changed", c.Location, err)
	}
	defer func() { err = errors.Join(err, local.Close()) }()
	if kind != "" && local.Kind != kind {
		return usageError{fmt.Errorf("%s is a backup of the %s, not of the %s; nothing was changed", c.Location, local.Kind, kind)}
	}
	return use(local)
}

func printManifest(e *env, m *backup.Manifest) error {
	out := &linePrinter{e: e}
	subject := "the arbiter"
	if m.Kind == backup.OfRegion {
		subject = "region " + m.Region
	}
	out.line(fmt.Sprintf("backup of %s, taken from %s to %s", subject, m.Started.Format(time.RFC3339), m.Finished.Format(time.RFC3339)))
	for _, f := range m.Files {
		out.line(fmt.Sprintf("  %-32s %-8s %12d bytes  verified", f.Name, f.Engine, f.Bytes))
		if f.Server != "" {
			out.line("    from server version " + f.Server)
		}
		if len(f.Extensions) > 0 {
			out.line("    a restore needs the extensions " + strings.Join(f.Extensions, ", "))
		}
	}
	return out.err
}

type backupVerifyCmd struct{ backupLocation }

// Run verifies the backup.
func (c *backupVerifyCmd) Run(e *env) error {
	return c.fetch(e, "", func(l *backup.Local) error { return printManifest(e, &l.Manifest) })
}

// regionStores names a region's stores, with the same settings as lockstep serve.
type regionStores struct {
	backupLocation
	ParticipantDB   map[string]string `name:"participant-db" help:"A participant's database in this region. Repeat it for each one." placeholder:"NAME=URL" mapsep:" " env:"LOCKSTEP_PARTICIPANT_DB"`
	TokenInTheClear bool              `help:"Send LOCKSTEP_TOKEN to http:// admin addresses on other machines." env:"LOCKSTEP_TOKEN_IN_THE_CLEAR"`
	SessionPooler   bool              `help:"Accept PostgreSQL URLs that lead to a pooler. It must be in session mode."`
	config.Config
}

func (c *regionStores) settings(e *env) (*config.Config, error) {
	if err := errors.Join(e.faults, c.Check()); err != nil {
		return nil, usageError{fmt.Errorf("the configuration is invalid:\n%w", err)}
	}
	return c.WithSecrets()
}

// etcdClusters are a region's external clusters, in order.
type etcdClusters []*clientv3.Client

func dialEtcdClusters(ctx context.Context, cfg *config.Config) (clients etcdClusters, _ error) {
	clusters, _, err := cfg.Shards()
	if err != nil || cfg.Embedded {
		return nil, err
	}
	if clusters == nil {
		clusters = [][]string{cfg.EtcdEndpoints}
	}
	for _, endpoints := range clusters {
		one := *cfg
		one.EtcdEndpoints = endpoints
		client, err := services.Etcd(ctx, &one)
		if err != nil {
			return nil, errors.Join(err, clients.close())
		}
		clients = append(clients, client)
	}
	return clients, nil
}

func (c etcdClusters) close() (err error) {
	for _, client := range c {
		err = errors.Join(err, client.Close())
	}
	return err
}

func (c *regionStores) regions() *contextFile {
	return &contextFile{Context: c.RegionsFile, ArbiterEndpoints: c.ArbiterEndpoints, Timeout: 10 * time.Second, TokenInTheClear: c.TokenInTheClear}
}

// timestamp lets a scheduler repeat one command.
type timestamp struct {
	Timestamp bool `help:"Create the backup under the location, named by the time in UTC."`
}

func (t timestamp) newStore(e *env, at backupLocation) (backup.Store, error) {
	if t.Timestamp && at.Location != "" {
		at.Location = strings.TrimRight(at.Location, "/") + "/" + time.Now().UTC().Format("20060102T150405Z")
		if _, err := fmt.Fprintln(e.out, "location:", at.Location); err != nil {
			return backup.Store{}, err
		}
	}
	return at.store(e)
}

type backupRegionCmd struct {
	timestamp
	BarrierSchema  map[string]string `help:"A participant's barrier schema, if it is not dtm_barrier." placeholder:"NAME=SCHEMA"`
	PostgresMethod string            `help:"How to read PostgreSQL: ${enum}. direct runs pg_dump on the server, which slows payments more the longer it runs. copy dumps a physical copy in TMPDIR, and needs the REPLICATION attribute. auto falls back from copy to direct with a warning." enum:"direct,copy,auto" default:"direct"`
	GuardRestore   bool              `help:"Refuse to restore this backup as a deployment of its own without --as-copy or --original-lost. Recommended."`
	AdminURL       string            `name:"admin-url" help:"With --embedded: the coordinator's admin URL. Defaults to --admin-addr. It requires the admin role." placeholder:"URL"`
	AdminCa        string            `name:"admin-ca" help:"CA of the coordinator's certificate." placeholder:"FILE"`
	AdminCert      string            `help:"Client certificate for --admin-url." placeholder:"FILE"`
	AdminKey       string            `help:"Key of --admin-cert." placeholder:"FILE"`
	regionStores
}

// Run backs up the region.
func (c *backupRegionCmd) Run(e *env) (err error) {
	cfg, err := c.settings(e)
	if err != nil {
		return err
	}
	store, err := c.newStore(e, c.backupLocation)
	if err != nil {
		return err
	}
	source := backup.Source{Region: cfg.Region, EtcdPrefix: cfg.EtcdPrefix, Journals: cfg.JournalAddresses(), Participants: c.ParticipantDB, BarrierSchemas: c.BarrierSchema,
		Replicated: map[string]bool{}, SessionPooler: c.SessionPooler}
	clusters, err := dialEtcdClusters(e.ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, clusters.close()) }()
	for _, etcd := range clusters {
		source.Etcd = append(source.Etcd, etcd.Snapshot)
	}
	if cfg.Embedded {
		source.Etcd = append(source.Etcd, func(ctx context.Context) (io.ReadCloser, error) { return c.embeddedSnapshot(ctx, e) })
	}
	out := &linePrinter{e: e}
	source.Method, source.Warn = backup.Method(c.PostgresMethod), func(text string) { out.line("warning: " + text) }
	source.Guarded = c.GuardRestore
	if !c.GuardRestore {
		slog.New(slog.NewTextHandler(e.err, nil)).Warn("a restore that cannot reach this deployment's coordinators will assume that it is lost; pass --guard-restore")
	}
	if cfg.RegionsFile != "" {
		err := c.regions().with(e, func(e *env, o *opened) error {
			index, participants, err := o.Membership().BackupScope(e.ctx, cfg.Region)
			source.RegionIndex = index
			for _, p := range participants {
				source.Replicated[p.Name] = p.EffectivePlacement() == registry.Replicated
				if c.ParticipantDB[p.Name] == "" {
					out.line("warning: participant " + p.Name + " is not included; add --participant-db, or back it up after this command")
				}
			}
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(e.ctx, o.Timeout)
			defer cancel()
			source.Origin = backup.OriginOf(o.File)
			source.Origin.ArbiterCluster, err = o.Arbiter.ClusterID(ctx)
			return err
		})
		if err != nil {
			return err
		}
	}
	manifest, err := backup.CreateRegion(e.ctx, store, source)
	if err != nil {
		return err
	}
	return cmp.Or(out.err, printManifest(e, manifest))
}

func (c *backupRegionCmd) embeddedSnapshot(ctx context.Context, e *env) (io.ReadCloser, error) {
	scheme := "http://"
	if c.TlsCert != "" {
		scheme = "https://"
	}
	base, err := url.Parse(cmp.Or(c.AdminURL, scheme+c.AdminAddr))
	if err != nil {
		return nil, fmt.Errorf("--admin-url: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base.JoinPath(backup.SnapshotPath).String(), nil)
	if err != nil {
		return nil, err
	}
	if token := e.getenv("LOCKSTEP_TOKEN"); token != "" {
		ip := net.ParseIP(base.Hostname())
		local := base.Hostname() == "localhost" || base.Hostname() == "" || ip.IsLoopback() || ip.IsUnspecified()
		if base.Scheme != "https" && !local && !c.TokenInTheClear {
			return nil, errors.New("LOCKSTEP_TOKEN is not sent to another machine's http:// address without --token-in-the-clear")
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	secure, err := auth.Client("admin-", c.AdminCa, c.AdminCert, c.AdminKey, slog.New(slog.NewTextHandler(e.err, nil)))
	if err != nil {
		return nil, err
	}
	client := &http.Client{Transport: &http.Transport{DialContext: dial.Dialer{}.DialContext, TLSClientConfig: secure, ResponseHeaderTimeout: time.Minute}, CheckRedirect: adminclient.NoRedirect}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w; the coordinator must be running, and TLS requires --admin-url https://HOST:PORT and --admin-ca", err)
	}
	if resp.StatusCode != http.StatusOK {
		body, err := io.ReadAll(io.LimitReader(resp.Body, 300))
		return nil, errors.Join(fmt.Errorf("%s: %s: %s", req.URL, resp.Status, body), err, resp.Body.Close())
	}
	return resp.Body, nil
}

type backupArbiterCmd struct {
	backupLocation
	timestamp
	contextFile
}

// Run backs up the arbiter.
func (c *backupArbiterCmd) Run(e *env) error {
	store, err := c.newStore(e, c.backupLocation)
	if err != nil {
		return err
	}
	return c.with(e, func(e *env, o *opened) error {
		ctx, cancel := context.WithTimeout(e.ctx, c.Timeout)
		defer cancel()
		id, err := o.Arbiter.Identity(ctx)
		if err != nil {
			return err
		}
		manifest, err := backup.CreateArbiter(e.ctx, store, id.ID, o.Arbiter.Snapshot)
		if err != nil {
			return err
		}
		return printManifest(e, manifest)
	})
}
