package channels

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/channel/alipay"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/iso8583"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/wechat"
	"github.com/lockstep-tx/lockstep/participants/internal/keyfiles"
)

// account is one entry of the channels file. Values stay text, so ids keep their leading zeros.
type account struct {
	settings map[string]string
	line     int
	dir      string
}

var protocols = map[string]struct {
	required, optional string
	open               func(account) (adapter, error)
}{
	"iso8583": {"terminal_id", "tls tls_ca_file tls_cert_file tls_key_file statement_url statement_token_file", openCard},
	"wechat":  {"app_id notify_url private_key_file certificate_serial public_key_file public_key_id api_key_file", "second_public_key_file second_public_key_id mini_program_app_id", openWeChat},
	"alipay":  {"app_id notify_url private_key_file public_key_file", "product_code", openAlipay},
}

var idPattern = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

func (a account) name() string { return a.settings["name"] }

func (a account) open() (adapter, error) {
	protocol, ok := protocols[a.settings["protocol"]]
	if !ok {
		return nil, fmt.Errorf("protocol is %.40q; use iso8583, wechat or alipay", a.settings["protocol"])
	}
	required := strings.Fields("name protocol address merchant_id " + protocol.required)
	allowed := slices.Concat(required, strings.Fields(protocol.optional))
	for _, key := range slices.Sorted(maps.Keys(a.settings)) {
		if !slices.Contains(allowed, key) {
			return nil, fmt.Errorf("unknown setting %.64q; protocol %s has %s", key, a.settings["protocol"], strings.Join(allowed, ", "))
		}
		if a.settings[key] == "" {
			return nil, fmt.Errorf("%s is empty", key)
		}
	}
	for _, key := range required {
		if a.settings[key] == "" {
			return nil, fmt.Errorf("%s is required", key)
		}
	}
	if err := wire.CheckName(a.name()); err != nil {
		return nil, err
	}
	return protocol.open(a)
}

func (a account) checkIDs(limit int, keys ...string) error {
	for _, key := range keys {
		if value := a.settings[key]; len(value) > limit || !idPattern.MatchString(value) {
			return fmt.Errorf("%s %.80q must have at most %d letters, digits, hyphens and underscores", key, value, limit)
		}
	}
	return nil
}

// checkURLs validates URLs that must have no query.
func (a account) checkURLs(keys ...string) error {
	for _, key := range keys {
		if _, err := wire.ParseURL(a.settings[key]); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		if strings.ContainsAny(a.settings[key], "?# ") {
			return fmt.Errorf("%s must have no query, fragment or space", key)
		}
	}
	return nil
}

// path resolves a file setting against the directory of the channels file.
func (a account) path(key string) string {
	if name := a.settings[key]; name == "" || filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(a.dir, a.settings[key])
}

func openCard(a account) (adapter, error) {
	s := a.settings
	c := iso8583.Config{Address: s["address"], MerchantID: s["merchant_id"], TerminalID: s["terminal_id"], StatementURL: s["statement_url"]}
	host, port, err := net.SplitHostPort(c.Address)
	if number, portErr := strconv.ParseUint(port, 10, 16); err != nil || portErr != nil || host == "" || number == 0 {
		return nil, fmt.Errorf("address %.100q is not HOST:PORT", c.Address)
	}
	if err := cmp.Or(a.checkIDs(15, "merchant_id"), a.checkIDs(8, "terminal_id")); err != nil {
		return nil, err
	}
	switch useTLS := strings.ToLower(cmp.Or(s["tls"], "false")); {
	case useTLS != "true" && useTLS != "false":
		return nil, fmt.Errorf("tls is %.40q; use true or false", s["tls"])
	case (s["tls_cert_file"] == "") != (s["tls_key_file"] == ""):
		return nil, errors.New("tls_cert_file and tls_key_file require each other")
	case useTLS == "true":
		if c.TLS, err = keyfiles.Client(a.path("tls_ca_file"), a.path("tls_cert_file"), a.path("tls_key_file"), slog.Default()); err != nil {
			return nil, fmt.Errorf("tls: %w", err)
		}
	case s["tls_ca_file"] != "" || s["tls_cert_file"] != "":
		return nil, errors.New("tls_ca_file and tls_cert_file require tls: true")
	}
	if c.StatementURL != "" {
		if _, err := wire.ParseURL(c.StatementURL); err != nil {
			return nil, fmt.Errorf("statement_url: %w", err)
		}
		if !strings.Contains(c.StatementURL, "{day}") {
			return nil, errors.New("statement_url must contain {day}")
		}
	}
	if s["statement_token_file"] != "" {
		if c.StatementToken, err = a.text("statement_token_file"); err != nil {
			return nil, err
		}
	}
	return iso8583.New(c), nil
}

func openWeChat(a account) (adapter, error) {
	s := a.settings
	if err := cmp.Or(a.checkURLs("address", "notify_url"), a.checkIDs(64, "merchant_id", "app_id", "certificate_serial", "public_key_id")); err != nil {
		return nil, err
	}
	if err := a.checkIDs(64, "mini_program_app_id"); err != nil && s["mini_program_app_id"] != "" {
		return nil, err
	}
	if strings.Count(strings.TrimSuffix(s["address"], "/"), "/") > 2 {
		return nil, errors.New("address must have no path")
	}
	private, public, err := a.keys()
	if err != nil {
		return nil, err
	}
	apiKey, err := a.text("api_key_file")
	if err != nil {
		return nil, err
	}
	if len(apiKey) != 32 {
		return nil, fmt.Errorf("api_key_file has %d bytes; an API v3 key has 32", len(apiKey))
	}
	second, err := a.secondKey(private)
	if err != nil {
		return nil, err
	}
	return wechat.New(wechat.Config{
		Address: s["address"], MerchantID: s["merchant_id"], AppID: s["app_id"], NotifyURL: s["notify_url"],
		PrivateKey: private, CertificateSerial: s["certificate_serial"], PublicKey: public, PublicKeyID: s["public_key_id"], APIKey: []byte(apiKey),
		SecondKey: second, SecondKeyID: s["second_public_key_id"], MiniProgramAppID: s["mini_program_app_id"],
	}), nil
}

func openAlipay(a account) (adapter, error) {
	s := a.settings
	if err := cmp.Or(a.checkURLs("address", "notify_url"), a.checkIDs(64, "merchant_id", "app_id")); err != nil {
		return nil, err
	}
	private, public, err := a.keys()
	if err != nil {
		return nil, err
	}
	return alipay.New(alipay.Config{
		Address: s["address"], SellerID: s["merchant_id"], AppID: s["app_id"], NotifyURL: s["notify_url"], PrivateKey: private, PublicKey: public,
		ProductCode: s["product_code"],
	}), nil
}
