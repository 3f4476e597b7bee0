package evaluation

import (
	_ "embed"
	"fmt"
	"path/filepath"
	"strings"
	"text/template"
)

//go:embed haproxy.tmpl
var balancerTemplate string

// balancer describes an HAProxy. deploy/example/haproxy.cfg comes from the same template.
type balancer struct {
	CA          string
	Connections int
	Listen      addresses
	// Regions has each region's servers by their numbers.
	Regions map[string]map[int]addresses
}

type addresses struct{ Payments, HTTP, GRPC, Admin string }

func (o Options) balancer(dir string) balancer {
	at := o.Address
	return balancer{
		CA:          filepath.Join(dir, "ca.crt"),
		Connections: 400, // This fits a limit of 1,024 open files.
		Listen:      addresses{Payments: at(36795), HTTP: at(36796), GRPC: at(36797), Admin: at(36798)},
		Regions: map[string]map[int]addresses{
			"east": {1: {Payments: at(36800), HTTP: at(36789), GRPC: at(36790), Admin: at(36788)}},
			"west": {1: {Payments: at(37800), HTTP: at(37789), GRPC: at(37790), Admin: at(37788)}},
		},
	}
}

func (b balancer) render() (string, error) {
	parsed, err := template.New("haproxy.cfg").Parse(balancerTemplate)
	if err != nil {
		return "", fmt.Errorf("parse the load balancer's template: %w", err)
	}
	var text strings.Builder
	err = parsed.Execute(&text, b)
	return text.String(), err
}
