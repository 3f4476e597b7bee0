package payment

import (
	"net/netip"
	"regexp"
	"strings"
)

// Risk is what the checkout knows about a buyer. Each field except ChallengePassed is a variable of the risk rules under its JSON name,
// for every payment method. A new field must be a string, int64, float64 or bool, and omitted when it is empty, because the request's
// JSON determines its gid.
type Risk struct {
	Country  string `json:"country,omitempty"`
	ClientIP string `json:"client_ip,omitempty"`
	// ChallengePassed means that the checkout has verified the buyer, so a rule's challenge does not stop the payment.
	ChallengePassed bool `json:"challenge_passed,omitempty"`
}

var countryCode = regexp.MustCompile(`^([A-Z]{2})?$`)

// Normalize validates the inputs. It gives each input one spelling, so that another spelling cannot avoid a block list.
func (r *Risk) Normalize() error {
	if r == nil {
		return nil
	}
	r.Country = strings.ToUpper(r.Country)
	if !countryCode.MatchString(r.Country) {
		return invalid("risk.country", "it must be a two-letter ISO 3166 code")
	}
	if r.ClientIP == "" {
		return nil
	}
	address, err := netip.ParseAddr(r.ClientIP)
	if err != nil {
		return invalid("risk.client_ip", "it must be an IPv4 or IPv6 address without a port")
	}
	r.ClientIP = address.Unmap().WithZone("").String()
	return nil
}
