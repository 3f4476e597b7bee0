package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/backup"
	"github.com/lockstep-tx/lockstep/coordinator/internal/confinement"
	"github.com/lockstep-tx/lockstep/region/encryption"
)

type restoreRegionCmd struct {
	Seed         bool `help:"Use another region's backup as the initial copy of this one." xor:"mode"`
	NoSurvivors  bool `help:"Restore although no other region has survived. Everything after the backup is lost." xor:"mode"`
	OriginalLost bool `help:"Confirm that the original deployment no longer runs. A backup with --guard-restore needs this or --as-copy, unless another region has survived."`
	DryRun       bool `help:"Run every check, and write nothing."`
	asCopy
	regionStores
}

// Run restores the region.
func (c *restoreRegionCmd) Run(e *env) error {
	cfg, err := c.settings(e)
	if err = cmp.Or(err, c.checkCopyName()); err != nil {
		return err
	}
	if cfg.Keyset != "" {
		if err := encryption.Use(cfg.Keyset, cfg.KeysetReadOnly, slog.New(slog.NewTextHandler(e.err, nil))); err != nil {
			return fmt.Errorf("keyset: %w", err)
		}
	}
	return c.fetch(e, backup.OfRegion, func(l *backup.Local) (err error) {
		target := backup.Target{DataDir: cfg.DataDir, Journals: cfg.JournalAddresses(), Participants: c.ParticipantDB, SessionPooler: c.SessionPooler}
		mode, err := c.mode(e, &l.Manifest, &target)
		if err == nil && mode == backup.Standalone {
			err = c.mark(e, l, &target)
		}
		if err != nil {
			return fmt.Errorf("%w; nothing was changed", err)
		}
		clusters, err := dialEtcdClusters(e.ctx, cfg)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, clusters.close()) }()
		target.Etcd = clusters
		if err := printManifest(e, &l.Manifest); err != nil {
			return err
		}
		out := &linePrinter{e: e}
		if mode == backup.Standalone {
			out.line(fmt.Sprintf("LOST WINDOW: from %s until the failure (at most %v). Transactions in it are missing, or only partly posted.",
				l.Started.Format(time.RFC3339), time.Since(l.Started).Truncate(time.Second)+time.Second))
			c.printConfinement(out, target.Mark)
		}
		if c.DryRun {
			return out.finish(l.CheckTarget(e.ctx, target, mode), dryRunPassed, "")
		}
		if mode != backup.Standalone {
			if err := c.endCover(e, l, target, mode); err != nil {
				return fmt.Errorf("%w; nothing was changed", err)
			}
		}
		restored, err := l.RestoreRegion(e.ctx, target, mode)
		result, command := c.nextSteps(cfg, mode, target.RegionIndex == 0, restored)
		return out.finish(err, result, command)
	})
}

// endCover checks the target first, so that a restore that is refused leaves the region promotable.
func (c *restoreRegionCmd) endCover(e *env, l *backup.Local, target backup.Target, mode backup.Mode) error {
	if err := l.CheckTarget(e.ctx, target, mode); err != nil {
		return err
	}
	return c.regions().with(e, func(e *env, o *opened) error { return o.Membership().PrepareRestore(e.ctx, actor(""), c.Region) })
}

// mode chooses how to restore, and checks that the deployment's state allows it. It sets the target's index.
func (c *restoreRegionCmd) mode(e *env, m *backup.Manifest, target *backup.Target) (backup.Mode, error) {
	switch {
	case c.OriginalLost && c.AsCopy != "":
		return 0, usageError{errors.New("--original-lost and --as-copy exclude each other")}
	case c.Seed && c.AsCopy != "":
		return 0, usageError{errors.New("--seed and --as-copy exclude each other; seed a copy's further regions from a backup of that copy")}
	case c.Seed && (m.Deployment == "" || m.Region == c.Region):
		return 0, usageError{errors.New("--seed requires a backup of another region of the deployment")}
	case !c.Seed && m.Region != c.Region:
		return 0, usageError{fmt.Errorf("the backup is of region %s, but --region is %s; to start a region from another one's backup, add --seed", m.Region, c.Region)}
	case m.Deployment == "" && c.RegionsFile != "":
		return 0, usageError{errors.New("the backup is of a single region; restore it without --regions-file")}
	case m.Deployment == "":
		return backup.Standalone, nil
	case c.RegionsFile == "":
		return 0, usageError{errors.New("the backup is of one of several regions; give --regions-file")}
	case c.NoSurvivors, c.AsCopy != "":
		o, err := c.regions().load(e)
		if err != nil {
			return 0, err
		}
		return backup.Standalone, c.regions().explain(o, o.Membership().CheckNoSurvivors(e.ctx))
	}
	err := c.regions().with(e, func(e *env, o *opened) (err error) {
		target.RegionIndex, err = o.Membership().CheckRestore(e.ctx, c.Region, m.Deployment, m.Positions)
		return err
	})
	if c.Seed {
		return backup.Seed, err
	}
	return backup.CatchUp, err
}

// mark decides whether a Standalone restore replaces its original.
func (c *restoreRegionCmd) mark(e *env, l *backup.Local, target *backup.Target) (err error) {
	if err := l.FindOrigin(e.ctx); err != nil {
		return fmt.Errorf("find the original's coordinators in the backup: %w", err)
	}
	var to backup.Origin
	if c.RegionsFile != "" {
		o, err := c.regions().load(e)
		if err != nil {
			return err
		}
		to = backup.OriginOf(o.File)
	}
	isCopy := c.AsCopy != "" || l.Origin.Serves(e.ctx)
	switch {
	case isCopy && c.OriginalLost:
		return errors.New("--original-lost: a coordinator of the original deployment still serves")
	case l.Guarded && c.AsCopy == "" && !c.OriginalLost:
		return errors.New("the backup was made with --guard-restore: pass --as-copy NAME for staging or a drill, or --original-lost after a disaster")
	}
	target.CopyName = c.AsCopy
	target.Mark, err = l.MarkFor(to, isCopy)
	return err
}

func (c *restoreRegionCmd) printConfinement(out *linePrinter, mark confinement.Mark) {
	const effect = " calls only the participants that are restored with it. See docs/" + confinement.Runbook
	switch {
	case c.AsCopy != "":
		out.line("COPY: this deployment" + effect)
	case mark.IsCopy:
		out.line("COPY: the original deployment still serves, so this one" + effect)
	case mark.InPlace:
		out.line("WARNING: no coordinator of the original answers from here, so this deployment replaces it, and will call its participants. " +
			"If the original still runs, do not start this one; restore it with --as-copy.")
	default:
		out.line("NEW ADDRESSES: if the arbiter is restored too, then until you run lockstep backup take-over, this deployment" + effect)
		out.line("WARNING: its payment service will call the original's channels and webhooks. If the original still runs, restore with --as-copy instead.")
	}
}

func (c *restoreRegionCmd) nextSteps(cfg *config.Config, mode backup.Mode, newRegion bool, restored backup.Restored) (result, command string) {
	here := c.regions().here()
	switch {
	case mode == backup.Standalone:
		return fmt.Sprintf("restored; %d undecided transactions are now in doubt. Start the region. It refuses unknown gids until you run lockstep journal accept-loss", restored.InDoubt),
			"lockstep tx list --in-doubt"
	case newRegion:
		return "restored as a replica. Start Kafka and the participants, but no coordinator until the region is added",
			"lockstep region add " + cfg.Region + " --seeded --endpoint PARTICIPANT=URL " + here
	}
	if cfg.SurvivesRegion() {
		return "restored. Start Kafka, the participants and the coordinators. The region rejoins by itself after an automatic failover; after a manual one, run lockstep region recover", "lockstep region status " + here
	}
	return "restored. Start Kafka, the participants and the coordinators, then recover the region",
		"lockstep region recover " + cfg.Region + " --disks-lost --confirm-region " + cfg.Region + " --reason TICKET " + here
}

type restoreArbiterCmd struct {
	backupLocation
	asCopy
	Name    string   `help:"Name of this member." required:""`
	DataDir string   `help:"Empty directory for the member's data." required:"" placeholder:"DIR"`
	Cluster []string `help:"Every member's peer address, as for lockstep arbiter." required:"" placeholder:"NAME=HOST:PORT"`
	PeerTLS bool     `name:"peer-tls" help:"Set this if the members will run with --tls-cert."`
	DryRun  bool     `help:"Run every check, and write nothing."`
}

// Run restores one member.
func (c *restoreArbiterCmd) Run(e *env) error {
	if err := c.checkCopyName(); err != nil {
		return err
	}
	return c.fetch(e, backup.OfArbiter, func(l *backup.Local) error {
		if err := printManifest(e, &l.Manifest); err != nil {
			return err
		}
		out := &linePrinter{e: e}
		out.line("LOST WINDOW: participant registrations, audit lines and global decisions in the arbiter since " + l.Started.Format(time.RFC3339) +
			". Slot owners and epochs are recovered from the running regions.")
		err := l.RestoreArbiter(e.ctx, backup.Member{CopyName: c.AsCopy, Name: c.Name, DataDir: c.DataDir, Cluster: c.Cluster, TLS: c.PeerTLS}, c.DryRun)
		if c.DryRun {
			return out.finish(err, dryRunPassed, "")
		}
		if c.AsCopy != "" {
			return out.finish(err, "restored member "+c.Name+" of the copy "+c.AsCopy+". Restore the others in the same way, start them all, and then restore a region",
				"lockstep backup restore region BACKUP --as-copy "+c.AsCopy+" --config FILE")
		}
		return out.finish(err, "restored member "+c.Name+". Restore the others from the same backup and start them all. Do not restart coordinators before the next command",
			"lockstep region restored --context FILE")
	})
}
