package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/participants/internal/testca"
)

type exampleProbe struct {
	Get struct{ Path, Port, Scheme string } `yaml:"httpGet"`
}

type exampleContainer struct {
	Name          string
	Command, Args []string
	Ports         []struct {
		Name string
		Port int `yaml:"containerPort"`
	}
	Liveness  exampleProbe `yaml:"livenessProbe"`
	Readiness exampleProbe `yaml:"readinessProbe"`
	Mounts    []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
}

type examplePod struct {
	Containers []exampleContainer
	Volumes    []struct {
		Name      string
		ConfigMap struct{ Name string } `yaml:"configMap"`
		Secret    struct {
			Name string `yaml:"secretName"`
		}
	}
}

// readExample returns the pod, and the files of each ConfigMap.
func readExample(t *testing.T) (pod examplePod, configMaps map[string]map[string]string) {
	text, err := os.ReadFile("../../../deploy/example/sidecar.yaml")
	noError(t, err)
	configMaps = map[string]map[string]string{}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var object struct {
			Kind     string
			Metadata struct{ Name string }
			Data     map[string]string
			Spec     struct{ Template struct{ Spec examplePod } }
		}
		err := decoder.Decode(&object)
		if errors.Is(err, io.EOF) {
			return pod, configMaps
		}
		noError(t, err)
		switch object.Kind {
		case "ConfigMap":
			configMaps[object.Metadata.Name] = object.Data
		case "Deployment":
			pod = object.Spec.Template.Spec
		}
	}
}

// mountExample writes a container's volumes below a directory. The Secrets have the keys that the example's comment names.
func mountExample(t *testing.T, root string, ca *testca.Identity) exampleContainer {
	pod, configMaps := readExample(t)
	read := func(path string) string {
		text, err := os.ReadFile(path)
		noError(t, err)
		return string(text)
	}
	own := ca.Issue(t, "points")
	secrets := map[string]map[string]string{"points-tls": {"tls.crt": read(own.Cert), "tls.key": read(own.Key), "ca.crt": read(ca.Cert)},
		"points": {"token": "token", "db": "sqlite:" + filepath.Join(root, "db")}}
	volumes := map[string]map[string]string{}
	for _, v := range pod.Volumes {
		if volumes[v.Name] = configMaps[v.ConfigMap.Name]; v.Secret.Name != "" {
			volumes[v.Name] = secrets[v.Secret.Name]
		}
	}
	container := pod.Containers[len(pod.Containers)-1]
	for _, mount := range container.Mounts {
		noError(t, os.MkdirAll(root+mount.Path, 0o700))
		for name, text := range volumes[mount.Name] {
			noError(t, os.WriteFile(filepath.Join(root, mount.Path, name), []byte(text), 0o600))
		}
	}
	return container
}

func TestTheKubernetesExampleStartsAndPassesItsProbes(t *testing.T) {
	root, ca := t.TempDir(), testca.New(t)
	c := mountExample(t, root, ca)
	if filepath.Base(c.Command[0]) != "lockstep-participants" || !strings.Contains(strings.Join(c.Args, " "), "--listen=0.0.0.0:"+strconv.Itoa(c.Ports[0].Port)+" ") {
		t.Fatalf("%v %v does not serve the port %v", c.Command, c.Args, c.Ports)
	}
	coordinator, err := net.Listen("tcp", "127.0.0.1:0") // It never answers.
	noError(t, err)
	defer func() { noError(t, coordinator.Close()) }()
	var args []string
	for _, arg := range c.Args {
		args = append(args, strings.Replace(arg, "=/", "="+root+"/", 1))
	}
	portFile := filepath.Join(root, "port")
	args = append(args, "--listen=127.0.0.1:0", "--coordinator="+coordinator.Addr().String(), "--shutdown-delay=0s", "--create-tables", "--port-file="+portFile)

	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if code := run(ctx, args, io.Discard, t.Output()); code != 0 {
			t.Errorf("it exited with %d", code)
		}
	}()
	defer func() { stop(); <-ended }()
	var port []byte
	for port, err = os.ReadFile(portFile); err != nil; port, err = os.ReadFile(portFile) {
		select {
		case <-ended:
			t.Fatal("it has ended before it served")
		case <-time.After(5 * time.Millisecond):
		}
	}

	kubelet := &http.Client{Transport: &http.Transport{TLSClientConfig: ca.Client(nil), DisableKeepAlives: true}}
	for _, probe := range []exampleProbe{c.Liveness, c.Readiness} {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.ToLower(probe.Get.Scheme)+"://127.0.0.1:"+strings.TrimSpace(string(port))+probe.Get.Path, nil)
		noError(t, err)
		response, err := kubelet.Do(request)
		noError(t, err)
		if noError(t, response.Body.Close()); response.StatusCode != http.StatusOK || probe.Get.Port != c.Ports[0].Name {
			t.Errorf("%+v: %s", probe.Get, response.Status)
		}
	}
}
