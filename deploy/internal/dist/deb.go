package main

import (
	"bytes"
	"io/fs"
	"regexp"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
)

// deb builds a package that starts and restarts nothing, because operators upgrade one coordinator at a time.
func (r release) deb() ([]byte, error) {
	all, err := r.manual("/usr/share/lockstep")
	if err != nil {
		return nil, err
	}
	all = append(append(all, r.binaries("/usr/bin", programs)...),
		file{name: "/usr/share/doc/lockstep/copyright", source: "LICENSE", mode: 0o644},
		file{name: "/lib/systemd/system/lockstep.service", source: "deploy/systemd/lockstep.service", mode: 0o644},
		file{name: "/lib/systemd/system/lockstep-arbiter.service", source: "deploy/systemd/lockstep-arbiter.service", mode: 0o644},
		file{name: "/lib/systemd/system/lockstep-payments.service", source: "deploy/systemd/lockstep-payments.service", mode: 0o644},
		file{name: "/usr/lib/sysusers.d/lockstep.conf", source: "deploy/systemd/sysusers.conf", mode: 0o644},
		file{name: "/etc/lockstep/lockstep.yaml", source: "deploy/systemd/lockstep.yaml", mode: 0o644},
		file{name: "/etc/lockstep/arbiter.env", source: "deploy/systemd/arbiter.env", mode: 0o644},
		file{name: "/etc/lockstep/payments.env", source: "deploy/systemd/payments.env", mode: 0o644},
	)
	info := &nfpm.Info{Name: "lockstep", Arch: r.arch, Platform: "linux", Version: r.debVersion(), VersionSchema: "none", MTime: r.committed,
		Section: "database", Maintainer: "The Lockstep authors", License: "Apache-2.0", Homepage: "https://github.com/lockstep-tx/lockstep",
		Description: "Distributed TCC transaction coordinator for payments\nThe manual is in /usr/share/lockstep. Start with docs/install.md."}
	for _, f := range all {
		content := &files.Content{Source: f.source, Destination: f.name, FileInfo: &files.ContentFileInfo{Mode: fs.FileMode(f.mode), MTime: r.committed}}
		if strings.HasPrefix(f.name, "/etc/") {
			content.Type = files.TypeConfigNoReplace
		}
		info.Contents = append(info.Contents, content)
	}
	var out bytes.Buffer
	err = deb.Default.Package(nfpm.WithDefaults(info), &out)
	return out.Bytes(), err
}

// debVersion orders untagged builds by commit time, before every release.
func (r release) debVersion() string {
	if regexp.MustCompile(`^v?\d+\.\d+`).MatchString(r.version) {
		return regexp.MustCompile(`-(alpha|beta|rc)`).ReplaceAllString(strings.TrimPrefix(r.version, "v"), "~$1")
	}
	return "0.0.0~" + r.committed.Format("20060102150405") + "." + r.version
}
