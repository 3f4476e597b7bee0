package settings

import (
	"regexp"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
)

const (
	MaxSubscribers = 16
	// ToMerchant is the receiver that stands for a merchant's notify_url. Channel payments notify it themselves.
	ToMerchant = "merchant"
)

// Subscriber receives every merchant's messages at a URL or in a Kafka topic.
type Subscriber struct {
	URL   string `json:"url,omitempty"`
	Topic string `json:"topic,omitempty"`
}

var (
	subscriberPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,31}$`)
	topicPattern      = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,248}$`)
)

func checkSubscribers(all map[string]Subscriber) error {
	if len(all) > MaxSubscribers {
		return problem.Invalid("subscribers", "there are %d; the limit is %d", len(all), MaxSubscribers)
	}
	for name, to := range all {
		switch field := "subscribers." + name; {
		case !subscriberPattern.MatchString(name) || name == ToMerchant:
			return problem.Invalid("subscribers", "%.40q must have 1 to 32 lower-case letters, digits, hyphens and underscores, and must not be %s", name, ToMerchant)
		case (to.URL == "") == (to.Topic == ""):
			return problem.Invalid(field, "give either url or topic")
		case to.URL != "" && signing.CheckURL(to.URL) != nil:
			return problem.Invalid(field+".url", "%v", signing.CheckURL(to.URL))
		case to.Topic != "" && (!topicPattern.MatchString(to.Topic) || strings.HasPrefix(to.Topic, "lockstep.")):
			return problem.Invalid(field+".topic", "it must be a Kafka topic's name that does not start with \"lockstep.\"")
		}
	}
	return nil
}
