package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/etcdadmin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/topology"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func (r *report) arbiter(ctx context.Context, f *topology.File, authenticates bool) (id arbiter.Identity) {
	ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
	defer cancel()
	cli, err := services.Arbiter(ctx, f)
	if !r.require(err, "arbiter connection", strings.Join(f.Arbiter, ", "), "Start a majority of the members. Check arbiter, arbiter-user, arbiter-password-file and arbiter-ca in the regions file.") {
		return id
	}
	defer func() { _ = cli.Close() }() // nothing was written
	r.cluster(ctx, "arbiter", cli, arbiter.Prefix, f.ArbiterOptions)
	arb := arbiter.New(cli, nil)
	deployment, err := arb.Deployment(ctx)
	if err == nil {
		id, err = arb.Identity(ctx)
	}
	for _, name := range f.Names() {
		if err == nil && deployment.Index(name) == 0 {
			err = fmt.Errorf("region %q is not one of the deployment's %v", name, deployment.Regions)
		}
	}
	r.require(err, "deployment", id.ID, "Check arbiter and arbiter-prefix. For a new deployment or region, run lockstep region init.")
	if err == nil && authenticates {
		r.tenants(ctx, arb)
	}
	return id
}

// cluster checks an etcd cluster. The name is "etcd" or "arbiter", which is also how its settings begin.
func (r *report) cluster(ctx context.Context, name string, cli *clientv3.Client, prefix string, options topology.EtcdOptions) {
	err := etcdadmin.CheckWritable(ctx, cli, prefix)
	fix := fmt.Sprintf("Grant the user's role access: etcdctl role grant-permission ROLE --prefix readwrite %s%s", strings.TrimRight(options.Prefix, "/"), strings.TrimSuffix(prefix, "1/"))
	if errors.Is(err, rpctypes.ErrNoSpace) {
		fix = "Follow docs/runbooks/" + name + "-full.md."
	} else if status.Code(err) == codes.PermissionDenied {
		fix = "Use a certificate with OU=operator."
	} else if services.Unavailable(err) {
		fix = "Start a majority of the members."
	}
	if r.require(err, name+" writes", "accepted", fix) {
		r.compaction(ctx, name, cli, prefix, options.Compaction)
	}
	if voters, err := arbiter.New(cli, nil).Voters(ctx); err != nil {
		r.expect(false, Warn, name+" members", err.Error(), "Check with etcdctl member list that there are three or five.")
	} else {
		r.expect(len(voters) >= 3, Warn, name+" members", fmt.Sprintf("%d voting", len(voters)), "Run three or five members, so that one can fail.")
	}
	members := make([]report, len(cli.Endpoints()))
	var all sync.WaitGroup
	for i, endpoint := range cli.Endpoints() {
		all.Go(func() { members[i].member(ctx, name, cli, endpoint) })
	}
	all.Wait()
	*r = append(*r, slices.Concat(members...)...)
}

func (r *report) compaction(ctx context.Context, name string, cli *clientv3.Client, prefix, mode string) {
	check := name + " compaction"
	reason, err := etcdadmin.WhyNotCompact(ctx, cli, mode)
	if err == nil && reason == "" {
		// etcd checks the permission before it rejects the revision.
		if _, err = cli.Compact(ctx, 1<<62); errors.Is(err, rpctypes.ErrFutureRev) {
			r.expect(true, OK, check, "by Lockstep", "")
			return
		} else if errors.Is(err, rpctypes.ErrPermissionDenied) {
			reason, err = "the etcd user lacks the root role", nil
		}
	}
	compacted := false
	if err == nil {
		compacted, err = etcdadmin.Compacted(ctx, cli, prefix, 1)
	}
	detail := "left to etcd, because " + reason
	if err != nil {
		detail = err.Error()
	} else if !compacted {
		detail += "; the cluster has never been compacted"
	}
	r.expect(compacted, Warn, check, detail, "To bound the history, "+etcdadmin.CompactionFix+".")
}

func (r *report) member(ctx context.Context, name string, cli *clientv3.Client, endpoint string) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	check := name + " " + endpoint
	st, err := cli.Status(ctx, endpoint)
	if err == nil && len(st.Errors) > 0 {
		err = errors.New(strings.Join(st.Errors, "; "))
	}
	if !r.require(err, check, "no alarms", "Start the member or correct its address. For an alarm, follow docs/runbooks/"+name+"-full.md.") {
		return
	}
	var major, minor int
	_, err = fmt.Sscanf(st.Version, "%d.%d", &major, &minor)
	r.expect(err == nil && major == 3 && minor >= 5, Warn, check+" version", st.Version, "Use etcd 3.5 or later.")
	if st.DbSizeQuota <= 0 {
		r.expect(false, Warn, check+" quota", "unknown or unlimited, so the quota guard is off", "Set "+name+"-quota-bytes to the members' --quota-backend-bytes.")
		return
	}
	usage := engine.Usage{UsedBytes: st.DbSizeInUse, QuotaBytes: st.DbSizeQuota}
	r.expect(!usage.Full(), Fail, check+" quota", fmt.Sprintf("%d%% of %d MiB in use", usage.Percent(), st.DbSizeQuota>>20), "Follow docs/runbooks/"+name+"-full.md.")
	r.expect(st.DbSize < st.DbSizeQuota/10*8, Warn, check+" file", fmt.Sprintf("%d MiB including free pages", st.DbSize>>20), "Run etcdctl defrag on one member at a time.")
}
