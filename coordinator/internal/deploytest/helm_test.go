//go:build infra

package deploytest

import (
	"crypto/rand"
	"encoding/json"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/testtools"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// render returns the manifests of deploy/example/helm-east.yaml with some values changed.
func render(t *testing.T, namespace string, values ...string) (string, error) {
	args := []string{"template", "lockstep", source(t, "deploy/helm/lockstep"), "--kube-version", "1.34.3", "-n", namespace, "-f", source(t, "deploy/example/helm-east.yaml")}
	for _, value := range values {
		args = append(args, "--set", value)
	}
	return try(exec.CommandContext(t.Context(), filepath.Join(testtools.Conda(t, "kubernetes-helm=4.2.0"), "helm"), args...))
}

// startEtcd runs an arbiter member, which is an etcd, and returns its address.
func startEtcd(t *testing.T) string {
	client, peer := freeAddr(t), freeAddr(t)
	p := start(t, program(t, "lockstep"), local.Arbiter(t.TempDir(), local.Member{Name: "a", Client: client, Peer: peer}).Args...)
	must(t, p.AwaitTCP(t.Context(), client, patience))
	return client
}

// startKubernetes returns kubectl for an API server with the operators' CRDs and the restricted namespace east.
func startKubernetes(t *testing.T) func(stdin string, args ...string) (string, error) {
	dir, address, token := t.TempDir(), freeAddr(t), rand.Text()
	host, port, err := net.SplitHostPort(address)
	must(t, err)
	for name, text := range newIssuer(t).issue(t, certificate{CommonName: "kubernetes"}) {
		write(t, filepath.Join(dir, name), text)
	}
	start(t, filepath.Join(testtools.Conda(t, "kubernetes-server=1.34.3"), "kube-apiserver"), "--etcd-servers=http://"+startEtcd(t),
		"--bind-address="+host, "--advertise-address="+host, "--secure-port="+port, "--endpoint-reconciler-type=none", "--authorization-mode=RBAC",
		"--tls-cert-file="+dir+"/tls.crt", "--tls-private-key-file="+dir+"/tls.key", "--token-auth-file="+write(t, dir+"/tokens", token+",admin,1,system:masters"),
		"--service-account-issuer=https://localhost", "--service-account-key-file="+dir+"/tls.crt", "--service-account-signing-key-file="+dir+"/tls.key")
	path := filepath.Join(testtools.Conda(t, "kubernetes-client=1.34.3"), "kubectl")
	kubectl := func(stdin string, args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), path, append([]string{"--kubeconfig=/dev/null", "--cache-dir=" + dir, "--server=https://" + address,
			"--certificate-authority=" + dir + "/ca.crt", "--token=" + token, "--namespace=east"}, args...)...)
		cmd.Stdin = strings.NewReader(stdin)
		return try(cmd)
	}
	setup := [][]string{{"get", "--raw=/readyz"}, {"create", "namespace", "east"},
		{"label", "namespace", "east", "pod-security.kubernetes.io/warn=restricted", "pod-security.kubernetes.io/enforce=restricted"}}
	for module, file := range map[string]string{
		"github.com/cert-manager/cert-manager@v1.19.1":               "deploy/crds/cert-manager.io_certificates.yaml",
		"github.com/prometheus-operator/prometheus-operator@v0.86.1": "example/prometheus-operator-crd/monitoring.coreos.com_servicemonitors.yaml",
	} {
		var download struct{ Dir string }
		must(t, json.Unmarshal([]byte(run(t, "go", "-C", dir, "mod", "download", "-json", module)), &download))
		setup = append(setup, []string{"apply", "--server-side", "-f", filepath.Join(download.Dir, file)})
	}
	for _, args := range append(setup, []string{"wait", "crd", "--all", "--for=condition=Established"}) {
		eventually(t, func() error { _, err := kubectl("", args...); return err })
	}
	return kubectl
}

func TestKubernetesAcceptsTheChart(t *testing.T) {
	kubectl := startKubernetes(t)
	apply := func(manifests string) (string, error) {
		return kubectl(manifests, "apply", "--dry-run=server", "--warnings-as-errors", "-f", "-")
	}
	for name, c := range map[string]struct{ values, want []string }{
		"example":     {nil, []string{"statefulset.apps/lockstep ", "statefulset.apps/lockstep-arbiter", "deployment.apps/lockstep-payments", "job.batch/", "poddisruptionbudget", "networkpolicy", "servicemonitor", "certificate.cert-manager.io/lockstep-arbiter"}},
		"witness":     {[]string{"region=witness", "coordinator.enabled=false", "payments.enabled=false", "initRegions=null"}, []string{"statefulset.apps/lockstep-arbiter"}},
		"autoscaling": {[]string{"regions=null", "initRegions=null", "arbiter.enabled=false", "payments.enabled=false", "autoscaling.enabled=true"}, []string{"horizontalpodautoscaler"}},
		"backup":      {[]string{"backup.enabled=true", "backup.repository=tools", "backup.existingClaim=disk", "backup.keysetSecret=keys", "backup.envSecret=env", "journal.urlKeys={a,b}", "serviceAccountName=pay", "podLabels.team=pay"}, []string{"cronjob.batch/lockstep-backup-region", "cronjob.batch/lockstep-backup-arbiter"}},
		"channels":    {[]string{"payments.public.enabled=true", "payments.public.tlsSecret=a", "payments.public.channelsSecret=b", "payments.signingKeySecret=c", "payments.keysetSecret=e", "payments.secretMounts={d}"}, []string{"service/lockstep-payments-public"}},
		"own secrets": {[]string{"certManager.enabled=false", "coordinator.tlsSecret=a", "arbiter.tlsSecret=b", "payments.tlsSecret=d", "serviceMonitor.tlsSecret=c", "secretMounts={keys}"}, []string{"statefulset.apps/lockstep "}},
	} {
		t.Run(name, func(t *testing.T) {
			manifests, err := render(t, "east", c.values...)
			must(t, err)
			out, err := apply(manifests)
			must(t, err)
			contains(t, out, c.want...)
		})
	}
	manifests, err := render(t, "east")
	must(t, err)
	if strings.Contains(manifests, "helm.sh/hook") {
		t.Error("a hook can deadlock helm --wait and Argo CD")
	}
	if _, err := apply(strings.ReplaceAll(manifests, "runAsNonRoot: true", "runAsNonRoot: false")); err == nil || !strings.Contains(err.Error(), "restricted") {
		t.Errorf("the API server does not check the restricted level: %v", err)
	}
}

func TestTheChartDerivesNamesAndGracePeriods(t *testing.T) {
	manifests, err := render(t, "east", "coordinator.config.drain-timeout=1m30s", "sidecars[0].name=proxy")
	must(t, err)
	contains(t, manifests, "terminationGracePeriodSeconds: 115", `dnsNames: ["lockstep-arbiter-0.lockstep-arbiter.east.svc.cluster.local"]`,
		`{"name":"proxy","restartPolicy":"Always"}`, "init, --once,")
}

func TestTheChartGivesTheBackupsCopyAVolume(t *testing.T) {
	with := func(values string) string {
		manifests, err := render(t, "east", "backup.enabled=true", "backup.repository=tools", "backup.location=s3://backups", values)
		must(t, err)
		return manifests
	}
	contains(t, with("backup.copyStorage.size=300Gi,backup.copyStorage.className=encrypted"), `{storage: "300Gi"}`, `storageClassName: "encrypted"`,
		"{name: copy, mountPath: /copy}", "{name: LOCKSTEP_BACKUP_COPY_DIR, value: /copy}")
	// An upgrade with --reuse-values may have no copyStorage, and its cluster no StorageClass. The arbiter's job never needs the volume.
	for values, want := range map[string]int{"backup.copyStorage=null": 1, "backup.postgresMethod=copy": 1, "backup.postgresMethod=direct": 0} {
		if got := strings.Count(with(values), "{name: copy, emptyDir: {}}"); got != want {
			t.Errorf("%s: %d volumes, want %d", values, got, want)
		}
	}
}

func TestTheChartTakesSeveralJournalDatabases(t *testing.T) {
	for keys, want := range map[string][]string{
		"null":  {`LOCKSTEP_JOURNAL_URL_FILE, value: "/etc/lockstep/journal/url"`, `journal-owner, key: "url"`},
		"{b,a}": {`LOCKSTEP_JOURNAL_DATABASE_FILES, value: "/etc/lockstep/journal/b,/etc/lockstep/journal/a"`, `journal-owner, key: "b"`, `journal-owner, key: "a"`, "name: migrate-1"},
	} {
		manifests, err := render(t, "east", "backup.enabled=true", "backup.repository=tools", "backup.location=s3://backups", "journal.urlKeys="+keys)
		must(t, err)
		contains(t, manifests, want...)
		if got := strings.Count(manifests, want[0]); got != 3 {
			t.Errorf("%s: %d containers have the journal, want the coordinator and two backups", keys, got)
		}
	}
}

func TestTheChartNamesInvalidValues(t *testing.T) {
	for value, want := range map[string]string{
		"payments.databaseSecret=": "set payments.databaseSecret", "payments.dbConnections=2": "dbConnections", "payments.public.enabled=true": "payments.public.tlsSecret",
		"backup.enabled=true": "either backup.location", "journal.urlKeys={a,a}": "urlKeys",
		"coordinator.replcas=2": "replcas", "region=East": "region", "region=north": "no region north", "image.tag=": "set image.tag",
		"coordinator.replicas=3": "must list all 3", "arbiter.replicas=2": "4 members", "certManager.enabled=false": "tlsSecret or certManager.enabled",
	} {
		if _, err := render(t, "east", value); err == nil || !strings.Contains(strings.SplitN(err.Error(), "\n", 2)[1], want) {
			t.Errorf("%s: got %v, want %q", value, err, want)
		}
	}
}
