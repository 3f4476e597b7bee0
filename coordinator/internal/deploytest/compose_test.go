//go:build infra

package deploytest

import (
	"cmp"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/testtools"
)

// Compose resolves the file, and runc runs each service in the image.
func TestTheComposeFilePaysInTheImage(t *testing.T) {
	im, host := unpackImage(t), loopback()
	private := strings.NewReplacer("127.0.0.1", host).Replace
	compose := filepath.Join(testtools.Conda(t, "docker-compose=5.5.1"), "docker-compose")
	var project struct {
		Services map[string]struct {
			Entrypoint, Command, Tmpfs []string
			Volumes                    []struct {
				Type, Source, Target string
				ReadOnly             bool `json:"read_only"`
			}
			DependsOn map[string]any `json:"depends_on"`
		}
	}
	must(t, json.Unmarshal([]byte(private(run(t, compose, "-f", source(t, "deploy/compose/compose.yaml"), "config", "--format", "json"))), &project))
	started, volumes := map[string]bool{}, map[string]string{}
	var up func(name string)
	up = func(name string) {
		if started[name] {
			return
		}
		started[name] = true
		service := project.Services[name]
		for dependency := range service.DependsOn {
			up(dependency)
		}
		c := container{entrypoint: service.Entrypoint, args: service.Command, mounts: map[string]string{}, writable: map[string]bool{}}
		for _, target := range service.Tmpfs {
			c.mounts[target] = ""
		}
		for _, v := range service.Volumes {
			volumes[v.Source] = cmp.Or(volumes[v.Source], t.TempDir())
			c.writable[v.Target] = !v.ReadOnly
			if c.mounts[v.Target] = volumes[v.Source]; v.Type == "bind" {
				c.mounts[v.Target] = write(t, filepath.Join(t.TempDir(), "file"), private(read(t, v.Source)))
			}
		}
		if strings.HasPrefix(name, "init") || strings.HasPrefix(name, "register") {
			succeeds(t, im.runc, im.command(t, c)...)
		} else {
			start(t, im.runc, im.command(t, c)...)
		}
	}
	for name := range project.Services {
		up(name)
	}
	walkThrough(t, "http://"+host+":36800", "http://"+host+":37800")
	curl := func(port, path string, args ...string) string {
		return run(t, "curl", append(args, "-sSf", "--noproxy", "*", "http://"+host+":"+port+path)...)
	}
	for _, port := range []string{"36800", "37800"} {
		curl(port, "/settings", "-X", "PATCH", "-d", `{"subscribers":{"points":{"url":"http://`+host+`:36800/healthz"},"sales":{"topic":"sales"}}}`)
	}
	contains(t, curl("36800", "/v1/signing-key"), curl("37800", "/v1/signing-key"))
}
