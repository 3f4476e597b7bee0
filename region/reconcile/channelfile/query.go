package channelfile

import (
	"net"
	"net/url"
	"strings"
)

// Query says how to ask the channel about a payment that its statement lacks. Set either ChannelsFile or URL.
type Query struct {
	// ChannelsFile holds the WeChat Pay or Alipay account named Account, which defaults to the mapping's channel.
	ChannelsFile string `yaml:"channels_file"`
	Account      string `yaml:"account"`
	// URL contains {payment}, or {order_no} and optionally {merchant}. TokenFile holds its bearer token.
	URL       string `yaml:"url"`
	TokenFile string `yaml:"token_file"`
}

func (m *Mapping) checkQuery(fault func(field, format string, args ...any)) {
	switch q := m.Query; {
	case q == nil:
	case m.Kind != Business:
		fault("query", "it requires the kind business")
	case (q.URL == "") == (q.ChannelsFile == ""):
		fault("query", "set either channels_file or url")
	case q.URL != "":
		u, err := url.Parse(q.URL)
		if err != nil || u.Scheme != "https" && (u.Scheme != "http" || u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback()) {
			fault("query.url", "use an https URL, or http on loopback")
		}
		if !strings.Contains(q.URL, "{payment}") && !strings.Contains(q.URL, "{order_no}") {
			fault("query.url", "it must contain {payment} or {order_no}")
		}
	}
}
