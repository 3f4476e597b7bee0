// Command dist builds the release files: an archive, a Debian package and an OCI image for each architecture, and the client libraries.
// It is a separate module to keep the packaging libraries out of Lockstep's dependencies.
package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var programs = []string{"coordinator/cmd/lockstep", "participants/cmd/lockstep-participants", "chaos/cmd/lockstep-chaos"}

// release is one version for one architecture.
type release struct {
	version, arch string
	committed     time.Time // the time of every file
	bin           string    // directory of the built programs
	caBundle      string
	java          bool     // include the Spring Boot starter
	clients       bool     // include the wheel and the npm package
	clientFiles   []string // their paths, once they are built
}

func main() {
	log.SetFlags(0)
	root := flag.String("root", ".", "the checkout")
	out := flag.String("out", "dist", "output directory, absolute or relative to the checkout")
	version := flag.String("version", "", "version of the programs, such as v1.2.0")
	arches := flag.String("arch", "amd64", "comma-separated Go architectures")
	caBundle := flag.String("ca-bundle", "/etc/ssl/certs/ca-certificates.crt", "CA certificates for the image")
	java := flag.Bool("java", true, "include the Spring Boot starter, which needs a JDK and Maven")
	clients := flag.Bool("clients", true, "include the wheel and the npm package, which need Python 3 and npm")
	flag.Parse()
	if err := run(*root, *out, strings.Split(*arches, ","), release{version: *version, caBundle: *caBundle, java: *java, clients: *clients}); err != nil {
		log.Fatal("dist: ", err)
	}
}

func run(root, out string, arches []string, r release) (err error) {
	if !regexp.MustCompile(`^[0-9A-Za-z][0-9A-Za-z.-]*$`).MatchString(r.version) {
		return fmt.Errorf("-version %q must consist of letters, digits, dots and hyphens", r.version)
	}
	if err := os.Chdir(root); err != nil {
		return err
	}
	text, err := output("git", "log", "-1", "--format=%ct")
	if err != nil {
		return err
	}
	seconds, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return fmt.Errorf("read the commit time: %w", err)
	}
	r.committed = time.Unix(seconds, 0).UTC()
	if r.bin, err = os.MkdirTemp("", "lockstep-dist"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.bin)) }()
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	if r.clients {
		if r.clientFiles, err = r.buildClients(); err != nil {
			return err
		}
	}
	return r.writeAll(out, arches)
}

// writeAll writes the release files and their checksums to the directory out.
func (r release) writeAll(out string, arches []string) error {
	var sums []byte
	write := func(name string, build func() ([]byte, error)) error {
		data, err := build()
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if err := os.WriteFile(filepath.Join(out, name), data, 0o644); err != nil {
			return err
		}
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(data), name)
		log.Print(filepath.Join(out, name))
		return nil
	}
	for _, built := range r.clientFiles {
		if err := write(filepath.Base(built), func() ([]byte, error) { return os.ReadFile(built) }); err != nil {
			return err
		}
	}
	if r.java {
		if err := write(r.mavenName()+".tar.gz", r.maven); err != nil {
			return err
		}
	}
	for _, r.arch = range arches {
		if err := r.compile(); err != nil {
			return err
		}
		for _, format := range []struct {
			suffix string
			build  func() ([]byte, error)
		}{{".tar.gz", r.archive}, {".deb", r.deb}, {".oci.tar", r.image}} {
			if err := write(r.name()+format.suffix, format.build); err != nil {
				return err
			}
		}
	}
	return os.WriteFile(filepath.Join(out, "SHA256SUMS"), sums, 0o644)
}

func (r release) name() string { return "lockstep_" + r.version + "_linux_" + r.arch }

func (r release) compile() error {
	args := []string{"build", "-trimpath", "-ldflags", "-s -w -X main.version=" + r.version, "-o", r.bin + "/"}
	for _, pkg := range programs {
		args = append(args, "./"+pkg)
	}
	build := exec.Command("go", args...)
	build.Env, build.Stderr = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH="+r.arch), os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("compile for %s: %w", r.arch, err)
	}
	return nil
}

// binaries places the given programs in dir.
func (r release) binaries(dir string, packages []string) (files []file) {
	for _, pkg := range packages {
		files = append(files, file{name: path.Join(dir, path.Base(pkg)), source: filepath.Join(r.bin, path.Base(pkg)), mode: 0o755})
	}
	return files
}

// manual places the documentation, the deployment files, the examples and the client libraries in dir. It keeps their layout, so that links work.
func (r release) manual(dir string) (files []file, _ error) {
	list, err := output("git", "ls-files", "README.md", "LICENSE", "docs", "coordinator/bench/README.md", ":!*.go",
		"deploy/compose", "deploy/config", "deploy/example", "deploy/helm", "deploy/monitoring", "deploy/systemd",
		"participants/sidecar", "participants/java/plan-example", "participants/clients/python", "participants/clients/typescript", ":!participants/clients/*/tests/*")
	for name := range strings.SplitSeq(list, "\n") {
		files = append(files, file{name: path.Join(dir, name), source: name, mode: 0o644})
	}
	for _, built := range r.clientFiles {
		files = append(files, file{name: path.Join(dir, "dist", filepath.Base(built)), source: built, mode: 0o644})
	}
	return files, err
}

func output(program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", program, args[0], err)
	}
	return strings.TrimSpace(string(out)), nil
}
