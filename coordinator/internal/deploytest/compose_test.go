//go:build infra

package deploytest

import (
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
			Volumes                    []struct{ Type, Source, Target string }
			DependsOn                  map[string]any `json:"depends_on"`
		}
	}
	must(t, json.Unmarshal([]byte(private(run(t, compose, "-f", source(t, "deploy/compose/compose.yaml"), "config", "--format", "json"))), &project))
	started := map[string]bool{}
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
		c := container{entrypoint: service.Entrypoint, args: service.Command, mounts: map[string]string{}}
		for _, target := range service.Tmpfs {
			c.mounts[target] = ""
		}
		for _, v := range service.Volumes {
			if c.mounts[v.Target] = ""; v.Type == "bind" {
				c.mounts[v.Target] = write(t, filepath.Join(t.TempDir(), "file"), private(read(t, v.Source)))
			}
		}
		if name == "init" || strings.HasPrefix(name, "register") {
			succeeds(t, im.runc, im.command(t, c)...)
		} else {
			start(t, im.runc, im.command(t, c)...)
		}
	}
	for name := range project.Services {
		up(name)
	}
	walkThrough(t, "http://"+host+":36800", "http://"+host+":37800")
}
