// Package dtmconfig converts DTM's configuration file to Lockstep's.
package dtmconfig

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/coordinator/internal/discovery"
)

const (
	maxFileBytes = 1 << 20
	maxSeconds   = 10 * 365 * 24 * 3600
)

// Result is a converted configuration.
type Result struct {
	// Settings are keys of Lockstep's configuration file.
	Settings map[string]any
	// Skipped has a line for each key without an equivalent. It quotes no values, because they may be secrets.
	Skipped []string
}

// numbers are the integer keys, with the setting and the format of its value.
var numbers = map[string]struct {
	setting, format string
	max             int
}{
	"TimeoutToFail":            {"timeout-to-fail", "%ds", maxSeconds},
	"RequestTimeout":           {"request-timeout", "%ds", maxSeconds},
	"RetryInterval":            {"retry-interval", "%ds", maxSeconds},
	"Store.FinishedDataExpire": {"keep-finished", "%ds", maxSeconds},
	"AlertRetryLimit":          {"alert-fails", "%d", 1_000_000},
	"HttpPort":                 {"http-addr", "127.0.0.1:%d", 65535},
	"GrpcPort":                 {"grpc-addr", "127.0.0.1:%d", 65535},
}

// withoutEquivalent explains the other keys and sections.
var withoutEquivalent = map[string]string{
	"Store":                         "Lockstep uses etcd and a journal; move open transactions with lockstep import-dtm",
	"MicroService":                  "only the go-zero and Kratos drivers with etcd or Consul are supported",
	"HttpMicroService":              "HTTP service discovery is not supported; use DNS names",
	"Log":                           "Lockstep logs to standard error",
	"TransCronInterval":             "each transaction has its own timer",
	"JsonRpcPort":                   "JSON-RPC is served on the HTTP port, at /api/json-rpc",
	"UpdateBranchSync":              "branch results are stored in batches",
	"UpdateBranchAsyncGoroutineNum": "branch results are stored in batches",
	"ConfigUpdateInterval":          "topic changes take effect at once",
	"TimeZoneOffset":                "times are stored without a zone",
	"AdminBasePath":                 "DTM's admin pages are not served",
}

// Convert reads DTM's YAML. The result runs one coordinator with an embedded etcd, on loopback.
func Convert(r io.Reader) (Result, error) {
	values, err := read(r)
	if err != nil {
		return Result{}, err
	}
	out := Result{Settings: map[string]any{"embedded": true, "data-dir": "/var/lib/lockstep"}}
	known := len(values)
	errs := []error{out.convertRegistry(values)}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		section, _, _ := strings.Cut(key, ".")
		switch value := values[key]; {
		case numbers[key].setting != "":
			errs = append(errs, out.convertNumber(key, value))
		case key == "AlertWebHook":
			out.Settings["alert-webhook"] = value
		case key == "LogLevel":
			if out.Settings["log-level"] = strings.ToLower(value); !slices.Contains([]string{"debug", "info", "warn", "error"}, strings.ToLower(value)) {
				errs = append(errs, errors.New("LogLevel must be debug, info, warn or error"))
			}
		case withoutEquivalent[section] != "":
			out.Skipped = append(out.Skipped, fmt.Sprintf("%q: %s", key, withoutEquivalent[section]))
		default:
			out.Skipped = append(out.Skipped, fmt.Sprintf("%.60q: DTM 1.19 ignores this key too; names are case-sensitive", key))
			known--
		}
	}
	if known == 0 && len(values) > 0 {
		errs = append(errs, errors.New("none of its keys is a DTM setting, such as Store or HttpPort; names are case-sensitive"))
	}
	return out, errors.Join(errs...)
}

func (r *Result) convertNumber(key, value string) error {
	to := numbers[key]
	n, err := strconv.Atoi(value)
	switch {
	case err != nil || n < 0 || n > to.max:
		return fmt.Errorf("%s must be an integer from 0 to %d", key, to.max)
	case n == 0:
		r.Skipped = append(r.Skipped, fmt.Sprintf("%q: %s cannot be 0, so its default applies", key, to.setting))
		return nil
	}
	const defaultKeepOutcomes = 31 * 24 * 3600
	if r.Settings[to.setting] = fmt.Sprintf(to.format, n); to.setting == "keep-finished" && n > defaultKeepOutcomes {
		r.Settings["keep-outcomes"] = r.Settings[to.setting]
	}
	return nil
}

// convertRegistry removes the MicroService keys from values if they have an equivalent.
func (r *Result) convertRegistry(values map[string]string) error {
	const driver, target, endpoint = "MicroService.Driver", "MicroService.Target", "MicroService.EndPoint"
	scheme, rest, _ := strings.Cut(values[target], "://")
	registry := map[string]string{"etcd": "etcd://", "discov": "etcd://", "discovery": "etcd://", "consul": "consul://"}[scheme]
	if values[driver] != "dtm-driver-gozero" && values[driver] != "dtm-driver-kratos" || registry == "" && scheme != "" {
		return nil
	}
	if registry != "" {
		rest, query, _ := strings.Cut(rest, "?")
		hosts, name, _ := strings.Cut(rest, "/")
		registry = strings.TrimSuffix(registry+hosts+"?"+query, "?")
		if _, err := discovery.ParseRegistry(registry); err != nil || name == "" {
			return fmt.Errorf("%s must be %s://HOST:PORT/NAME", target, scheme)
		}
		r.Settings["registry"], r.Settings["register-as"] = registry, name
		for address := range strings.SplitSeq(values[endpoint], ",") {
			if address, _, _ = strings.Cut(strings.TrimPrefix(address, "grpc://"), "?"); address != "" && !strings.Contains(address, "://") {
				r.Settings["advertise-grpc"] = address
			}
		}
	}
	maps.DeleteFunc(values, func(key, _ string) bool { return key == driver || key == target || key == endpoint })
	return nil
}

// read returns the file's non-empty values by dotted key.
func read(r io.Reader) (map[string]string, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxFileBytes+1))
	if err != nil {
		return nil, err
	}
	if len(raw) == 0 {
		return nil, errors.New("it is empty")
	}
	if len(raw) > maxFileBytes {
		return nil, errors.New("it is larger than 1 MiB")
	}
	var top, second map[string]any
	decoder := yaml.NewDecoder(bytes.NewReader(raw))
	if err := decoder.Decode(&top); err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("it is not a YAML mapping in UTF-8 or UTF-16: %w", err)
	}
	if err := decoder.Decode(&second); len(second) > 0 || err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.New("it has more than one YAML document")
	}
	values := map[string]string{}
	flatten(values, "", top)
	return values, nil
}

func flatten(into map[string]string, prefix string, section map[string]any) {
	for key, value := range section {
		if inner, ok := value.(map[string]any); ok {
			flatten(into, prefix+key+".", inner)
		} else if value != nil && value != "" {
			into[prefix+key] = fmt.Sprint(value)
		}
	}
}
