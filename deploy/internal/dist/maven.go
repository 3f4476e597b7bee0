package main

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

const (
	starterDir      = "participants/java"
	starterArtifact = "lockstep-spring-boot-starter"
)

var starterVersion = regexp.MustCompile(`(<artifactId>` + starterArtifact + `</artifactId>\s*<version>)[^<]+`)

func (r release) mavenName() string { return "lockstep_" + r.version + "_maven" }

// maven returns an archive of a Maven repository with the Spring Boot starter.
func (r release) maven() ([]byte, error) {
	version, dir := strings.TrimPrefix(r.version, "v"), filepath.Join(r.bin, "starter")
	if err := r.buildStarter(dir, version); err != nil {
		return nil, fmt.Errorf("build the starter, which needs a JDK and Maven (DIST_JAVA=false omits it): %w", err)
	}
	base := starterArtifact + "-" + version
	var files []file
	for _, built := range []struct{ suffix, source string }{
		{".pom", "pom.xml"}, {".jar", "target/" + base + ".jar"}, {"-sources.jar", "target/" + base + "-sources.jar"},
	} {
		source := filepath.Join(dir, built.source)
		data, err := os.ReadFile(source)
		if err != nil {
			return nil, fmt.Errorf("read Maven's output: %w", err)
		}
		sum := sha1.Sum(data) // Maven verifies downloads with SHA-1 files.
		if err := os.WriteFile(source+".sha1", fmt.Appendf(nil, "%x", sum), 0o600); err != nil {
			return nil, fmt.Errorf("write a checksum: %w", err)
		}
		name := path.Join(r.mavenName(), "io/github/lockstep-tx", starterArtifact, version, base+built.suffix)
		files = append(files, file{name: name, source: source, mode: 0o644}, file{name: name + ".sha1", source: source + ".sha1", mode: 0o644})
	}
	return r.tarGzip(files)
}

// buildStarter builds a copy of the starter in dir, with the release's version.
func (r release) buildStarter(dir, version string) error {
	if err := os.CopyFS(filepath.Join(dir, "src/main"), os.DirFS(starterDir+"/src/main")); err != nil {
		return fmt.Errorf("copy the sources: %w", err)
	}
	pom, err := os.ReadFile(starterDir + "/pom.xml")
	if err != nil {
		return fmt.Errorf("read the project: %w", err)
	}
	if !starterVersion.Match(pom) {
		return errors.New("pom.xml has no version after its artifactId")
	}
	if err := os.WriteFile(filepath.Join(dir, "pom.xml"), starterVersion.ReplaceAll(pom, []byte("${1}"+version)), 0o600); err != nil {
		return fmt.Errorf("write the project: %w", err)
	}
	mvn := exec.Command("mvn", "-B", "-q", "-Dmaven.test.skip", "-Dproject.build.outputTimestamp="+r.committed.Format(time.RFC3339), "package", "source:jar-no-fork")
	mvn.Dir = dir
	if out, err := mvn.CombinedOutput(); err != nil {
		return fmt.Errorf("mvn: %w\n%s", err, out)
	}
	return nil
}
