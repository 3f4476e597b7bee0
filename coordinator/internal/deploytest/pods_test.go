//go:build infra

package deploytest

import (
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"
	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

// manifest has the fields that decide how the chart's processes start.
type manifest struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		Certificate certificate `yaml:",inline"`
		Replicas    int
		ServiceName string `yaml:"serviceName"`
		Template    struct{ Spec podSpec }
		Job         *manifest `yaml:"jobTemplate"`
	}
}

type podSpec struct {
	Init       []containerSpec `yaml:"initContainers"`
	Containers []containerSpec
	Volumes    []struct {
		Name      string
		ConfigMap struct{ Name string } `yaml:"configMap"`
		Secret    struct {
			Name string `yaml:"secretName"`
		}
	}
}

type containerSpec struct {
	Name          string
	Command, Args []string
	Env           []struct {
		Name, Value string
		From        struct {
			Field  map[string]string          `yaml:"fieldRef"`
			Secret struct{ Name, Key string } `yaml:"secretKeyRef"`
		} `yaml:"valueFrom"`
	}
	Mounts []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
	Readiness struct {
		HTTP struct{ Path string } `yaml:"httpGet"`
	} `yaml:"readinessProbe"`
}

// pod stands in for the kubelet. Its wildcard listeners get a loopback address.
type pod struct {
	name, ip, hosts string
	spec            podSpec
	files           map[string]map[string]string // of the namespace's ConfigMaps and Secrets
}

func (p pod) container(t *testing.T, spec containerSpec) container {
	c := container{entrypoint: spec.Command, mounts: map[string]string{"/etc/hosts": p.hosts}}
	pairs := []string{"0.0.0.0", p.ip}
	for _, v := range spec.Env {
		value := v.Value + p.files[v.From.Secret.Name][v.From.Secret.Key] + map[string]string{"status.podIP": p.ip, "metadata.name": p.name}[v.From.Field["fieldPath"]]
		c.env, pairs = append(c.env, v.Name+"="+value), append(pairs, "$("+v.Name+")", value)
	}
	expand := strings.NewReplacer(pairs...).Replace
	for _, arg := range spec.Args {
		c.args = append(c.args, expand(arg))
	}
	dirs := map[string]string{}
	for _, v := range p.spec.Volumes {
		dir := filepath.Join(t.TempDir(), v.Name)
		for name, text := range p.files[v.ConfigMap.Name+v.Secret.Name] {
			dirs[v.Name] = filepath.Dir(write(t, filepath.Join(dir, name), expand(text)))
		}
	}
	for _, m := range spec.Mounts {
		c.mounts[m.Path] = dirs[m.Name]
	}
	return c
}

// newJournal returns the URLs of a new database's owner and of a user with data privileges only.
func newJournal(t *testing.T) (owner, user string) {
	base, name := os.Getenv("LOCKSTEP_TEST_POSTGRES_URL"), "deploy_"+strings.ToLower(rand.Text())
	if base == "" {
		t.Fatal("LOCKSTEP_TEST_POSTGRES_URL is not set; run make test-deploy")
	}
	execute := func(address, statement string) {
		db, err := sql.Open("pgx", address)
		must(t, err)
		_, err = db.Exec(strings.ReplaceAll(statement, "NAME", name))
		must(t, errors.Join(err, db.Close()))
	}
	execute(base, "CREATE ROLE NAME LOGIN PASSWORD 'NAME'")
	execute(base, "CREATE DATABASE NAME")
	t.Cleanup(func() { execute(base, "DROP DATABASE NAME WITH (FORCE)"); execute(base, "DROP ROLE NAME") })
	address, err := url.Parse(base)
	must(t, err)
	address.Path = "/" + name
	owner, address.User = address.String(), url.UserPassword(name, name)
	execute(owner, "ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO NAME")
	return owner, address.String()
}

// Three releases form two regions with mutual TLS. Each container runs in the image as it is rendered.
func TestTheRenderedPodsFormTwoRegions(t *testing.T) {
	im, ca, etcd, hostsFile := unpackImage(t), newIssuer(t), startEtcd(t), filepath.Join(t.TempDir(), "hosts")
	keyset := filepath.Join(t.TempDir(), "keyset")
	run(t, program(t, "lockstep"), "keyset", "create", keyset)
	var hosts string
	var shared []string
	for _, region := range []string{"east", "west"} {
		kafka := freeAddr(t)
		start(t, program(t, "lockstep"), local.Broker(t.TempDir(), kafka).Args...)
		shared = append(shared, fmt.Sprintf("regions.regions.%s.kafka={%s}", region, kafka))
	}
	pods, namespaces := map[string][]pod{}, []string{"east", "west", "witness"}
	for _, namespace := range namespaces {
		var others []string
		for _, other := range namespaces {
			if other != namespace {
				others = append(others, fmt.Sprintf("%s-lockstep-arbiter-0=lockstep-arbiter-0.lockstep-arbiter.%[1]s.svc.cluster.local:36781", other))
			}
		}
		values := append(shared, "region="+namespace, "arbiter.otherMembers={"+strings.Join(others, ",")+"}", "etcd.endpoints={"+etcd+"}",
			"coordinator.config.etcd-prefix=/"+namespace, fmt.Sprint("coordinator.enabled=", namespace != "witness"), fmt.Sprint("payments.enabled=", namespace != "witness"))
		if namespace != "east" {
			values = append(values, "initRegions=null")
		} else {
			values = append(values, "backup.enabled=true", "backup.repository=tools", "backup.existingClaim=disk", "backup.keysetSecret=keys", "backup.journalSecret=journal-owner")
		}
		text, err := render(t, namespace, values...)
		must(t, err)
		owner, user := newJournal(t)
		files := map[string]map[string]string{"journal": {"url": user}, "journal-owner": {"url": owner}, "keys": {"keyset.json": read(t, keyset)}}
		owner, user = newJournal(t)
		files["payments"], files["payments-owner"] = map[string]string{"url": user}, map[string]string{"url": owner}
		for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
			var m manifest
			if err = decoder.Decode(&m); errors.Is(err, io.EOF) {
				break
			}
			must(t, err)
			switch spec := m.Spec.Template.Spec; m.Kind {
			case "ConfigMap":
				files[m.Metadata.Name] = m.Data
			case "Certificate":
				files[m.Spec.Certificate.SecretName] = ca.issue(t, m.Spec.Certificate)
			case "CronJob":
				pods["backup"] = append(pods["backup"], pod{m.Metadata.Name, loopback(), hostsFile, m.Spec.Job.Spec.Template.Spec, files})
			case "StatefulSet", "Job", "Deployment":
				for i := range max(1, m.Spec.Replicas) {
					p := pod{fmt.Sprint(m.Metadata.Name, "-", i), loopback(), hostsFile, spec, files}
					hosts += fmt.Sprintf("%s %s.%s.%s.svc.cluster.local\n", p.ip, p.name, m.Spec.ServiceName, namespace)
					for _, service := range map[string][]string{"lockstep": {"lockstep"}, "lockstep-payments": {"lockstep-payments", "lockstep-payments-pods"}}[m.Metadata.Name] {
						hosts += fmt.Sprintf("%s %s.%s.svc.cluster.local\n", p.ip, service, namespace)
					}
					pods[spec.Containers[0].Name] = append(pods[spec.Containers[0].Name], p)
				}
			}
		}
	}
	write(t, hostsFile, hosts)
	if len(pods["arbiter"]) != 3 || len(pods["init"]) != 1 || len(pods["coordinator"]) != 4 || len(pods["payments"]) != 4 || len(pods["backup"]) != 2 {
		t.Fatalf("unexpected pods:\n%s", hosts)
	}
	for _, p := range pods["arbiter"] {
		start(t, im.runc, im.command(t, p.container(t, p.spec.Containers[0]))...)
	}
	job := pods["init"][0]
	cli := job.container(t, job.spec.Containers[0])
	succeeds(t, im.runc, im.command(t, cli)...)
	run(t, im.runc, im.command(t, cli)...) // An upgrade runs the Job again.
	for _, p := range pods["coordinator"] {
		run(t, im.runc, im.command(t, p.container(t, p.spec.Init[0]))...)
		start(t, im.runc, im.command(t, p.container(t, p.spec.Containers[0]))...)
	}
	for _, p := range pods["coordinator"] {
		probe := "https://" + p.ip + ":36788" + p.spec.Containers[0].Readiness.HTTP.Path
		eventually(t, func() error { _, err := send(ca.client(t, "lockstep", nil), probe, ""); return err })
	}
	cli.args = []string{"region", "verify", "--context", "/etc/lockstep/config/regions.yaml"}
	succeeds(t, im.runc, im.command(t, cli)...)
	payInPods(t, im, ca, pods["payments"], cli)

	for _, p := range pods["backup"] {
		c := p.container(t, p.spec.Containers[0])
		// The host's PostgreSQL tools stand in for those of the backup image.
		libraries, err := filepath.Glob("/lib*")
		must(t, err)
		for _, dir := range append(libraries, "/usr/lib") {
			c.mounts[dir] = dir
		}
		contains(t, run(t, im.runc, im.command(t, c)...), "location: /backups/east/", "verified")
	}

	east := pods["coordinator"][0]
	metrics, err := send(ca.client(t, "lockstep.east.svc.cluster.local", east.files["lockstep-servicemonitor-tls"]), "https://"+east.ip+":36788/metrics", "")
	must(t, err)
	contains(t, metrics, `lockstep_certificate_expiry_timestamp_seconds{setting="arbiter-cert"} `, "\nlockstep_participant_certificate_expiry_timestamp_seconds{")
}
