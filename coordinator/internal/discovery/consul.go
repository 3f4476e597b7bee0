package discovery

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
)

const maxConsulAnswerBytes = 16 << 20

// consul uses four routes of an agent's HTTP API.
type consul struct {
	at         Target
	transport  *http.Transport
	registered bool
}

type consulAddress struct {
	Address string
	Port    int
}

func newConsul(at Target, dial Dial) *consul {
	return &consul{at: at, transport: &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }}}
}

func (c *consul) do(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+c.at.Hosts+"/v1/"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if request.Header.Set("X-Consul-Token", c.at.token); c.at.user != "" {
		request.SetBasicAuth(c.at.user, c.at.password)
	}
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	answer, err := io.ReadAll(io.LimitReader(response.Body, maxConsulAnswerBytes))
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("consul answered %d: %.200s", response.StatusCode, answer)
	}
	return answer, errors.Join(err, response.Body.Close())
}

func (c *consul) lookUp(ctx context.Context, t Target) (addresses []string, err error) {
	query := url.Values{"passing": {"true"}, "dc": {cmp.Or(t.datacenter, c.at.datacenter)}}
	if t.tag != "" {
		query.Set("tag", t.tag)
	}
	answer, err := c.do(ctx, http.MethodGet, "health/service/"+url.PathEscape(t.Name)+"?"+query.Encode(), nil)
	if err != nil {
		return nil, err
	}
	var entries []struct {
		Node    consulAddress
		Service struct {
			consulAddress
			TaggedAddresses map[string]consulAddress
		}
	}
	if err := json.Unmarshal(answer, &entries); err != nil {
		return nil, fmt.Errorf("decode Consul's answer: %w", err)
	}
	for _, e := range entries {
		// Kratos may register its HTTP port as the service's own.
		own := net.JoinHostPort(cmp.Or(e.Service.Address, e.Node.Address), strconv.Itoa(e.Service.Port))
		addresses = append(addresses, cmp.Or(kratosAddress(e.Service.TaggedAddresses["grpc"].Address), own))
	}
	return addresses, nil
}

func (c *consul) renew(ctx context.Context, in Instance) error {
	if c.registered {
		_, err := c.do(ctx, http.MethodPut, "agent/check/pass/service:"+url.PathEscape(in.ID), nil)
		c.registered = err == nil // The agent may have restarted without it.
		return err
	}
	host, portText, err := net.SplitHostPort(in.Address)
	port, portErr := strconv.Atoi(portText)
	body, bodyErr := json.Marshal(map[string]any{
		"ID": in.ID, "Name": in.Name, "Address": host, "Port": port, "Tags": []string{"rpc"},
		"TaggedAddresses": map[string]consulAddress{"grpc": {in.endpoint(), port}},
		"Check":           map[string]string{"TTL": registrationTTL.String(), "Status": "passing", "DeregisterCriticalServiceAfter": "1m"},
	})
	if err = errors.Join(err, portErr, bodyErr); err == nil {
		_, err = c.do(ctx, http.MethodPut, "agent/service/register", body)
	}
	c.registered = err == nil
	return err
}

func (c *consul) remove(ctx context.Context, in Instance) error {
	_, err := c.do(ctx, http.MethodPut, "agent/service/deregister/"+url.PathEscape(in.ID), nil)
	return err
}

func (c *consul) close() error {
	c.transport.CloseIdleConnections()
	return nil
}
